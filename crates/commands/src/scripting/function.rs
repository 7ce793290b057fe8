//! FUNCTION: manages function libraries.

use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_resp::Reply;
use pycluster_resp::glob::matches;
use pycluster_server::scripts::{Function, Libraries, Library, LibraryError};
use pycluster_store::rdb::read::PayloadError;
use pycluster_store::rdb::{dump_libraries, restore_libraries};

use super::{ALL_SHARDS_TIPS, ONE_SUCCEEDED_TIPS, WHILE_BUSY_FLAGS, is_flush_mode, row};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::help;

/// The maximum total size of a keyspace's libraries. `pycluster restore` holds them in memory, and reads no
/// more than this from an RDB file.
const LIBRARIES_BYTES_MAX: usize = 32 << 20;

/// FUNCTION DELETE library-name
fn delete(call: &mut Call<'_>) -> CommandResult {
    if !call.server.scripting.libraries.remove(call.args.get(2)) {
        return Err(CommandError::from_static("ERR Library not found"));
    }
    call.dirty += 1;
    call.reply.ok();
    Ok(())
}

/// FUNCTION KILL
fn kill(call: &mut Call<'_>) -> CommandResult {
    call.server.scripting.scripts.kill(true)?;
    call.reply.ok();
    Ok(())
}

/// FUNCTION DUMP
fn dump(call: &mut Call<'_>) -> CommandResult {
    let codes = call.server.scripting.libraries.iter().map(|library| &library.code[..]);
    call.reply.bulk(&dump_libraries(codes, call.server.config.rdb_compression));
    Ok(())
}

/// FUNCTION RESTORE serialized-value [FLUSH | APPEND | REPLACE]
fn restore(call: &mut Call<'_>) -> CommandResult {
    let (flushes, replaces) = match call.args.len() {
        3 => (false, false),
        4 if call.is_keyword(3, "APPEND") => (false, false),
        4 if call.is_keyword(3, "FLUSH") => (true, true),
        4 if call.is_keyword(3, "REPLACE") => (false, true),
        4 => {
            return Err(CommandError::from_static(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
        _ => return Err(CommandError::unknown_subcommand_or_arity("FUNCTION", call.args.get(1))),
    };
    let later_versions = call.server.config.rdb_later_versions;
    let codes = restore_libraries(call.args.get(2), later_versions).map_err(|error| match error {
        PayloadError::Footer => CommandError::from_static("ERR DUMP payload version or checksum are wrong"),
        PayloadError::Format => CommandError::from_static("ERR given type is not a function"),
    })?;
    let libraries = codes.iter().map(|code| Library::parse(code)).collect::<Result<Vec<_>, _>>();
    let libraries = libraries.map_err(|LibraryError(text)| CommandError::new(text.into_owned()))?;
    let mut updated = call.server.scripting.libraries.clone();
    if !replaces && let Some(library) = libraries.iter().find(|library| updated.contains(&library.name)) {
        return Err(CommandError::with_quoted_input("ERR Library ", &library.name, " already exists"));
    }
    if flushes {
        updated.clear();
    }
    libraries.iter().for_each(|library| updated.insert(library.clone()));
    validate_libraries(call, &libraries, &updated)?;
    call.server.scripting.libraries = updated;
    call.dirty += 1;
    call.reply.ok();
    Ok(())
}

/// Loads a client's new libraries, so that any errors are reported to that client. `all` is the resulting set
/// of libraries.
fn validate_libraries(call: &mut Call<'_>, new: &[Library], all: &Libraries) -> CommandResult {
    // Libraries from the replication stream or a file were already validated at their source.
    if !call.keys.expires_by_own_clock() {
        return Ok(());
    }
    check_size(all.code_bytes())?;
    let server = &mut *call.server;
    server.scripting.functions.unload_replaced(all, new);
    let result = new.iter().try_for_each(|library| server.scripting.functions.load(library));
    if result.is_err() {
        server.scripting.functions.force_sync_with(&server.scripting.libraries);
    }
    result
}

fn check_size(libraries_bytes: usize) -> CommandResult {
    if libraries_bytes > LIBRARIES_BYTES_MAX {
        return Err(CommandError::new(format!(
            "ERR All function libraries together can have at most {LIBRARIES_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// FUNCTION LOAD [REPLACE] function-code
fn load(call: &mut Call<'_>) -> CommandResult {
    let last = call.args.len() - 1;
    let mut replaces = false;
    for index in 2..last {
        if !call.is_keyword(index, "REPLACE") {
            return Err(CommandError::with_quoted_input(
                "ERR Unknown option given: ",
                call.args.get(index),
                "",
            ));
        }
        replaces = true;
    }
    let library = Library::parse(call.args.get(last))
        .map_err(|LibraryError(text)| CommandError::new(text.into_owned()))?;
    if !library.engine.eq_ignore_ascii_case("lua") {
        return Err(CommandError::new(format!("ERR Engine '{}' not found", library.engine)));
    }
    if !replaces && call.server.scripting.libraries.contains(&library.name) {
        return Err(CommandError::with_quoted_input("ERR Library '", &library.name, "' already exists"));
    }
    if call.keys.expires_by_own_clock() {
        let server = &mut *call.server;
        let replaced_bytes = server.scripting.libraries.get(&library.name).map_or(0, |old| old.code.len());
        check_size(server.scripting.libraries.code_bytes() - replaced_bytes + library.code.len())?;
        server.scripting.functions.sync_with(&server.scripting.libraries);
        server.scripting.functions.load(&library)?;
    }
    call.reply.bulk(&library.name);
    let scripting = &mut call.server.scripting;
    scripting.libraries.insert(library);
    if call.keys.expires_by_own_clock() {
        // Catching up with two changes would compare all libraries.
        scripting.functions.sync_with(&scripting.libraries);
    }
    call.dirty += 1;
    Ok(())
}

/// FUNCTION FLUSH [ASYNC | SYNC]
fn flush(call: &mut Call<'_>) -> CommandResult {
    match call.args.len() {
        2 => {}
        3 if is_flush_mode(call.args.get(2)) => {}
        3 => return Err(CommandError::from_static("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")),
        _ => return Err(CommandError::unknown_subcommand_or_arity("FUNCTION", call.args.get(1))),
    }
    call.server.scripting.libraries.clear();
    call.dirty += 1;
    call.reply.ok();
    Ok(())
}

/// FUNCTION LIST [LIBRARYNAME library-name-pattern] [WITHCODE]
fn list(call: &mut Call<'_>) -> CommandResult {
    let (mut index, mut pattern, mut with_code) = (2, None, false);
    while index < call.args.len() {
        if !with_code && call.is_keyword(index, "WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && call.is_keyword(index, "LIBRARYNAME") {
            index += 1;
            if index == call.args.len() {
                return Err(CommandError::from_static("ERR library name argument was not given"));
            }
            pattern = Some(call.args.get(index));
        } else {
            return Err(CommandError::with_quoted_input("ERR Unknown argument ", call.args.get(index), ""));
        }
        index += 1;
    }
    let server = &mut *call.server;
    server.scripting.functions.sync_with(&server.scripting.libraries);
    let is_wanted = |library: &&Library| pattern.is_none_or(|pattern| matches(pattern, &library.name, true));
    let libraries: Vec<&Library> = call.server.scripting.libraries.iter().filter(is_wanted).collect();
    call.reply.array(libraries.len());
    for library in libraries {
        call.reply.map(if with_code { 4 } else { 3 });
        call.reply.bulk(b"library_name");
        call.reply.bulk(&library.name);
        call.reply.bulk(b"engine");
        call.reply.bulk(library.engine.to_ascii_uppercase().as_bytes());
        call.reply.bulk(b"functions");
        let functions = call.server.scripting.functions.library_functions(&library.name);
        call.reply.array(functions.len());
        functions.iter().for_each(|function| write_function(call.reply, function));
        if with_code {
            call.reply.bulk(b"library_code");
            call.reply.bulk(&library.code);
        }
    }
    Ok(())
}

fn write_function(reply: &mut Reply, function: &Function) {
    reply.map(3);
    reply.bulk(b"name");
    reply.bulk(&function.name);
    reply.bulk(b"description");
    match &function.description {
        Some(description) => reply.bulk(description),
        None => reply.null(),
    }
    reply.bulk(b"flags");
    reply.set(function.flags.names().count());
    function.flags.names().for_each(|name| reply.simple(name));
}

/// FUNCTION STATS
fn stats(call: &mut Call<'_>) -> CommandResult {
    if call.server.scripting.scripts.is_busy() && call.server.scripting.scripts.busy_function().is_none() {
        return Err(call.server.scripting.scripts.busy_error());
    }
    call.reply.map(2);
    call.reply.bulk(b"running_script");
    match call.server.scripting.scripts.busy_function() {
        Some(running) => {
            call.reply.map(3);
            call.reply.bulk(b"name");
            call.reply.bulk(running.function.as_deref().unwrap_or_default());
            call.reply.bulk(b"command");
            call.reply.array(running.command.len());
            running.command.iter().for_each(|arg| call.reply.bulk(arg));
            call.reply.bulk(b"duration_ms");
            call.reply.integer((call.now.monotonic_us.saturating_sub(running.started_us) / 1_000) as i64);
        }
        None => call.reply.null(),
    }
    call.reply.bulk(b"engines");
    call.reply.map(1);
    call.reply.bulk(b"LUA");
    call.reply.map(2);
    call.reply.bulk(b"libraries_count");
    let server = &mut *call.server;
    if !server.scripting.scripts.is_busy() {
        server.scripting.functions.sync_with(&server.scripting.libraries);
    }
    call.reply.integer(server.scripting.libraries.len() as i64);
    call.reply.bulk(b"functions_count");
    call.reply.integer(server.scripting.functions.count() as i64);
    Ok(())
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::NOSCRIPT);

pub(super) const TABLE: &[Command] = &[Command::container(
    "function",
    Group::Scripting,
    &[
        row("function|delete", 3, WRITE_FLAGS, delete)
            .tips(ALL_SHARDS_TIPS)
            .usage("library-name")
            .with_docs("7.0.0", "Remove a library and its functions."),
        row("function|dump", 2, Flags::NOSCRIPT.union(Flags::READS_DATA), dump)
            .with_docs("7.0.0", "Serialize all libraries into a payload for FUNCTION RESTORE."),
        row("function|flush", -2, WRITE_FLAGS, flush)
            .tips(ALL_SHARDS_TIPS)
            .usage("[ASYNC | SYNC]")
            .with_docs("7.0.0", "Remove all libraries."),
        help::row("function|help", Group::Scripting, "7.0.0"),
        row("function|kill", 2, WHILE_BUSY_FLAGS, kill)
            .tips(ONE_SUCCEEDED_TIPS)
            .with_docs("7.0.0", "Abort the running function, unless it has already written."),
        row("function|list", -2, Flags::NOSCRIPT.union(Flags::READS_DATA), list)
            .tips(&["nondeterministic_output_order"])
            .usage("[LIBRARYNAME library-name-pattern] [WITHCODE]")
            .with_docs("7.0.0", "List the libraries and their functions."),
        row("function|load", -3, WRITE_FLAGS.union(Flags::DENYOOM), load)
            .tips(ALL_SHARDS_TIPS)
            .usage("[REPLACE] function-code")
            .with_docs("7.0.0", "Load a library and register its functions."),
        row("function|restore", -3, WRITE_FLAGS.union(Flags::DENYOOM), restore)
            .tips(ALL_SHARDS_TIPS)
            .usage("serialized-value [FLUSH | APPEND | REPLACE]")
            .with_docs("7.0.0", "Load the libraries in a FUNCTION DUMP payload."),
        row("function|stats", 2, WHILE_BUSY_FLAGS, stats)
            .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
            .with_docs("7.0.0", "Return the running function and the number of libraries and functions."),
    ],
)
.with_docs("7.0.0", "Manage function libraries.")];

#[cfg(test)]
mod tests {
    use pycluster_store::rdb::dump_libraries;

    use crate::testing::Node;

    const LIBRARY_CODE: &[u8] =
        b"#!lua name=lib\nserver.register_function('f', function(keys, args) return args end)";

    #[test]
    fn libraries_can_be_loaded_dumped_restored_called_and_deleted() {
        let mut node = Node::standalone();
        let payload = dump_libraries([LIBRARY_CODE].into_iter(), true);
        node.expect(&[("FCALL f 0", "-ERR Function not found\r\n")]);
        assert_eq!(node.run_binary(&[b"FUNCTION", b"RESTORE", &payload]), b"+OK\r\n");
        let again = node.run_binary(&[b"FUNCTION", b"RESTORE", &payload]);
        assert_eq!(again, b"-ERR Library lib already exists\r\n");
        assert_eq!(node.run_binary(&[b"FUNCTION", b"RESTORE", &payload, b"REPLACE"]), b"+OK\r\n");
        let dumped = node.run_binary(&[b"FUNCTION", b"DUMP"]);
        assert!(dumped.windows(payload.len()).any(|window| window == payload));
        node.expect(&[
            ("FCALL f 1 k a", "*1\r\n$1\r\na\r\n"),
            ("FUNCTION LIST LIBRARYNAME x*", "*0\r\n"),
            ("FUNCTION DELETE lib", "+OK\r\n"),
            ("FUNCTION DELETE lib", "-ERR Library not found\r\n"),
            ("FCALL f 0", "-ERR Function not found\r\n"),
        ]);
        assert_eq!(node.run_binary(&[b"FUNCTION", b"LOAD", LIBRARY_CODE]), b"$3\r\nlib\r\n");
        node.expect(&[("FCALL f 0 b", "*1\r\n$1\r\nb\r\n")]);
    }

    #[test]
    fn function_name_follows_its_library_through_replacement_and_deletion() {
        let mut node = Node::standalone();
        let load = |node: &mut Node, library: &str, function: &str| {
            let code = format!(
                "#!lua name={library}\nserver.register_function('{function}', function() return '{library}' end)"
            );
            node.run_binary(&[b"FUNCTION", b"LOAD", b"REPLACE", code.as_bytes()])
        };
        load(&mut node, "a", "f");
        assert_eq!(load(&mut node, "b", "F"), b"-ERR Function F already exists\r\n");
        load(&mut node, "a", "g");
        load(&mut node, "b", "F");
        node.expect(&[
            ("FCALL f 0", "$1\r\nb\r\n"),
            ("FUNCTION DELETE b", "+OK\r\n"),
            ("FCALL f 0", "-ERR Function not found\r\n"),
            ("FCALL G 0", "$1\r\na\r\n"),
            ("FUNCTION DELETE a", "+OK\r\n"),
            ("FUNCTION DELETE a", "-ERR Library not found\r\n"),
            ("FCALL g 0", "-ERR Function not found\r\n"),
        ]);
        assert_eq!(node.core.server.scripting.libraries.code_bytes(), 0);
    }

    #[test]
    fn broken_library_from_a_file_does_not_affect_other_libraries() {
        let mut node = Node::standalone();
        let codes = vec![LIBRARY_CODE.to_vec(), b"#!lua name=broken\nthis is no Lua".to_vec()];
        node.core.server.scripting.libraries = pycluster_server::scripts::Libraries::from_sources(codes).0;
        assert!(node.run("INFO memory").contains("number_of_functions:1\r\n"));
        node.expect(&[("FCALL f 0 b", "*1\r\n$1\r\nb\r\n")]);
        assert!(node.run("FUNCTION LIST").contains("broken"));
        let payload = dump_libraries([&b"#!lua name=broken\nthis is no Lua"[..]].into_iter(), true);
        let refused = node.run_binary(&[b"FUNCTION", b"RESTORE", &payload, b"FLUSH"]);
        assert!(refused.starts_with(b"-ERR Error compiling function"));
        node.expect(&[("FCALL f 0 b", "*1\r\n$1\r\nb\r\n")]);
    }

    #[test]
    fn function_subcommands_work_without_any_libraries() {
        let mut node = Node::standalone();
        node.expect(&[
            ("FUNCTION FLUSH", "+OK\r\n"),
            ("FUNCTION FLUSH x", "-ERR FUNCTION FLUSH only supports SYNC|ASYNC option\r\n"),
            ("FUNCTION LIST WITHCODE LIBRARYNAME *", "*0\r\n"),
            ("FUNCTION LIST LIBRARYNAME", "-ERR library name argument was not given\r\n"),
            ("FUNCTION KILL", "-NOTBUSY No scripts in execution right now.\r\n"),
        ]);
        assert!(node.run("FUNCTION DUMP").starts_with("$10\r\n"));
    }
}
