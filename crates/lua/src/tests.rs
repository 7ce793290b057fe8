//! Tests of the Lua interpreter in isolation, without a server.

use pycluster_resp::Reply;

use super::{Interpreter, YieldReason};

const LIMIT_BYTES: usize = 16 << 20;

/// Runs a script, answering each command with an echo of its arguments. Returns the script's reply or error.
fn run(interpreter: &mut Interpreter, code: &str) -> String {
    let compiled = match interpreter.compile(code.as_bytes(), c"@user_script") {
        Ok(compiled) => compiled,
        Err(text) => return String::from_utf8(text).unwrap(),
    };
    interpreter.prepare(&compiled, [&b"k"[..]].into_iter(), [&b"a"[..], b"b"].into_iter());
    interpreter.begin_time_slice(30e6);
    loop {
        match interpreter.resume() {
            YieldReason::Done => break,
            YieldReason::SliceExpired => interpreter.abort("ERR too long"),
            _ => {
                let (args, mut reply) = interpreter.request_and_reply_buffers();
                reply.array(args.args().len());
                args.args().iter_from(0).for_each(|arg| reply.bulk(arg));
            }
        }
    }
    interpreter.release(compiled);
    let mut reply = Reply::default();
    match interpreter.finish(&mut reply) {
        Ok(()) => String::from_utf8(reply.take_all()).unwrap().replace("\r\n", " "),
        Err(failure) => String::from_utf8(failure.text).unwrap(),
    }
}

#[test]
fn script_receives_keys_and_args_and_can_call_commands() {
    let mut interpreter = Interpreter::new(LIMIT_BYTES).unwrap();
    for _ in 0..3 {
        let reply = run(
            &mut interpreter,
            "local r = redis.call('SET', KEYS[1], ARGV[2], 1.5, 10) return {#r, r[4], r[5]}",
        );
        assert_eq!(reply, "*3 :5 $3 1.5 $2 10 ");
    }
    assert_eq!(run(&mut interpreter, "\nerror('x')"), "ERR user_script:2: x script: on @user_script:2.");
    assert_eq!(run(&mut interpreter, "return {pcall(error, {err='MY x'})}"), "*2 $-1 $4 MY x ");
}

#[test]
fn long_running_script_is_preempted_and_cannot_catch_its_abort() {
    let mut interpreter = Interpreter::new(LIMIT_BYTES).unwrap();
    for code in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do xpcall(function() while true do end end, function() end) end",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "while true do redis.pcall('PING') end",
        "return string.find(string.rep('a', 100000), string.rep('a*', 20) .. 'b')",
    ] {
        let compiled = interpreter.compile(code.as_bytes(), c"@user_script").unwrap();
        interpreter.prepare(&compiled, [].into_iter(), [].into_iter());
        interpreter.begin_time_slice(1_000.0);
        let mut slices = 0;
        loop {
            match interpreter.resume() {
                YieldReason::SliceExpired if slices == 3 => interpreter.abort("ERR enough"),
                YieldReason::SliceExpired => {
                    slices += 1;
                    interpreter.begin_time_slice(1_000.0);
                }
                YieldReason::Done => break,
                _ => interpreter.request_and_reply_buffers().1.ok(),
            }
        }
        let failure = interpreter.finish(&mut Reply::default()).unwrap_err();
        assert_eq!(failure.text, b"ERR enough script: on @user_script:1.", "{code}");
    }
    assert_eq!(run(&mut interpreter, "return 1"), ":1 ");
}

#[test]
fn interpreter_can_be_dropped_while_a_script_is_suspended() {
    let mut interpreter = Interpreter::new(LIMIT_BYTES).unwrap();
    let compiled = interpreter.compile(b"redis.call('PING')", c"@user_script").unwrap();
    interpreter.prepare(&compiled, [].into_iter(), [].into_iter());
    interpreter.begin_time_slice(1e6);
    assert_eq!(interpreter.resume(), YieldReason::Call);
}

#[test]
fn memory_and_recursion_depth_are_limited() {
    let mut interpreter = Interpreter::new(LIMIT_BYTES).unwrap();
    for (code, error) in [
        ("local t = {} while true do t[#t + 1] = string.rep('x', 1000) .. #t end", "not enough memory"),
        ("return string.rep('x', 2^31 - 1)", "not enough memory"),
        ("local function f() return 1 + f() end return f()", "stack overflow"),
        ("return string.find(string.rep('a', 10000), string.rep('a?', 10000))", "pattern too complex"),
        ("local s = 'x' for i = 1, 100 do s = s .. s end return s", "not enough memory"),
    ] {
        let failure = run(&mut interpreter, code);
        assert!(failure.contains(error), "{code}: {failure}");
        assert_eq!(run(&mut interpreter, "return 1"), ":1 ");
    }
    interpreter.collect_garbage();
    assert!(interpreter.used_bytes() < LIMIT_BYTES / 4, "{} bytes", interpreter.used_bytes());
}

#[test]
fn known_lua_5_1_5_vulnerabilities_are_patched() {
    let mut interpreter = Interpreter::new(LIMIT_BYTES).unwrap();
    for (code, reply) in [
        // CVE-2025-49844: the chunk name was freed during parsing. This name is cut at the NUL byte, so
        // nothing else references it, and the reader collects garbage for every piece.
        (
            "local pieces, at = {'local a = 1 ', 'local b = ', '}'}, 0 \
             local function next() at = at + 1 collectgarbage() return pieces[at] end \
             return select(2, load(next, '=name' .. #KEYS .. '\\0rest'))",
            " name1:1: unexpected symbol near '}' ",
        ),
        // CVE-2025-46817: the element count in `unpack` overflowed.
        ("return {pcall(unpack, {}, -2147483648, 2147483647)}", " too many results to unpack "),
        ("return {pcall(unpack, {}, 0, 2147483647)}", " too many results to unpack "),
        ("return {unpack({7}, 1, 1)}", "*1 :7 "),
        // CVE-2025-46819: the count of `=` signs in a long bracket overflowed.
        (
            "local signs = string.rep('=', 100000) \
             return loadstring('return [' .. signs .. '[text]=]' .. ']' .. signs .. ']')()",
            "$7 text]=] ",
        ),
        // CVE-2025-46818: all strings share one metatable, which a script could modify for later scripts.
        (
            "return {pcall(function() getmetatable('').__index = function() return 1 end end)}",
            " user_script:1: Attempt to modify a readonly table ",
        ),
        ("return ('x'):len()", ":1 "),
        // Precompiled bytecode is rejected, because Lua would run it without verification.
        ("return {loadstring(string.dump(function() return 1 end))}", "*0 "),
    ] {
        let found = run(&mut interpreter, code);
        assert!(found.ends_with(reply), "{code}: {found}");
    }
}
