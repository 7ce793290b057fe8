//! An interpreter with a stack of its own, so that a script can be left and gone on with at any time.
//!
//! The machine knows no keys and no clients. A script that wants something of them leaves its stack, and whoever runs it
//! sees to that: see [`Step`].

use std::ffi::c_int;
use std::io;
use std::ptr::NonNull;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult};
use mlua_sys as ffi;

use super::context::{Context, Step};
use super::failure::{Failure, explain};
use super::interrupt::look;
use super::memory::allocate;
use super::registration::{Registration, push_loading_globals};
use super::sandbox::{furnish, lock_table};
use super::server_table::replace_redis_version;
use super::stack::{GLOBALS, REGISTRY, Stack};
use super::to_reply::write_value;
use crate::clock::ticks;
use crate::resp::{Protocol, Reply, Words};
use crate::version::{REDIS_VERSION, Version};

/// As much as a process has. Lua bounds how deep calls go by their number, and each may need a buffer of some kilobytes.
/// Only what was used once takes memory.
const STACK_BYTES: usize = 8 << 20;
/// Instructions between two looks at the clock: some 50 microseconds.
const INSTRUCTIONS_PER_LOOK: c_int = 10_000;
/// Garbage of a script is collected when it is over if so much memory is in use, otherwise little by little.
const COLLECTED_BYTES_MIN: usize = 16 << 20;

/// How long a library may take to say which functions it has.
const LOADING_US: f64 = 500_000.0;

/// A compiled script.
#[derive(Debug, PartialEq, Eq)]
pub struct Compiled(c_int);

/// One state of Lua's.
pub struct Machine {
    state: NonNull<ffi::lua_State>,
    context: NonNull<Context>,
    run: Coroutine<(), Step, ()>,
    /// The globals of libraries, which are others while one is loaded.
    libraries: Option<LibraryGlobals>,
    /// The current value of `redis.REDIS_VERSION`.
    redis_version: Version,
}

/// Where the globals of libraries are kept.
#[derive(Clone, Copy, Debug)]
struct LibraryGlobals {
    /// A table that is always empty: what is read from it is found elsewhere.
    seen: c_int,
    /// Its metatable, which says where.
    found_by: c_int,
    while_loading: c_int,
}

// SAFETY: all that the stack and the state refer to is the machine's own, and nothing of it belongs to a thread.
unsafe impl Send for Machine {}

impl std::fmt::Debug for Machine {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Machine").field("context", self.context()).finish_non_exhaustive()
    }
}

impl Machine {
    /// A machine whose scripts may use so much memory.
    ///
    /// # Errors
    /// There is no memory for its stack.
    pub fn new(limit_bytes: usize) -> io::Result<Self> {
        let mut machine = Self::empty(limit_bytes)?;
        furnish(&mut machine.stack(), true);
        Ok(machine)
    }

    /// A machine for the functions of libraries.
    ///
    /// # Errors
    /// There is no memory for its stack.
    pub fn for_libraries(limit_bytes: usize) -> io::Result<Self> {
        let mut machine = Self::empty(limit_bytes)?;
        let mut stack = machine.stack();
        furnish(&mut stack, false);
        push_loading_globals(&mut stack);
        lock_table(&mut stack);
        let while_loading = stack.keep();
        stack.push_table(0, 0);
        stack.push_table(0, 1);
        stack.push_copy(-1);
        let found_by = stack.keep();
        stack.set_metatable(-2);
        stack.set_readonly(-1, true);
        let seen = stack.keep();
        machine.libraries = Some(LibraryGlobals { seen, found_by, while_loading });
        machine.find_globals(GLOBALS);
        Ok(machine)
    }

    /// A machine in whose world there is nothing.
    fn empty(limit_bytes: usize) -> io::Result<Self> {
        let stack = DefaultStack::new(STACK_BYTES)?;
        let context = NonNull::from(Box::leak(Box::new(Context::new(limit_bytes))));
        // SAFETY: the context is freed after the state.
        let state = unsafe { ffi::lua_newstate(allocate, context.as_ptr().cast()) };
        let state = NonNull::new(state).ok_or(io::ErrorKind::OutOfMemory)?;
        // SAFETY: the machine resumes the coroutine only while both exist.
        let run = Coroutine::with_stack(stack, move |yielder, ()| unsafe {
            context.as_ref().yielder.set(Some(NonNull::from(yielder)));
            loop {
                context.as_ref().memory.set_unlimited(false);
                // The error handler, the function, and for functions of libraries keys and arguments.
                let values = ffi::lua_gettop(state.as_ptr());
                let status = ffi::lua_pcall(state.as_ptr(), values - 2, 1, 1);
                context.as_ref().has_failed.set(status != ffi::LUA_OK);
                context.as_ref().memory.set_unlimited(true);
                yielder.suspend(Step::Done);
            }
        });
        let machine = Self { state, context, run, libraries: None, redis_version: REDIS_VERSION };
        // SAFETY: the hook expects a state of ours.
        unsafe { ffi::lua_sethook(state.as_ptr(), Some(look), ffi::LUA_MASKCOUNT, INSTRUCTIONS_PER_LOOK) };
        Ok(machine)
    }

    fn context(&self) -> &Context {
        // SAFETY: it is freed with the machine.
        unsafe { self.context.as_ref() }
    }

    fn stack(&mut self) -> Stack<'_> {
        // SAFETY: the state lives as long as the machine, and memory is unlimited while no script runs.
        unsafe { Stack::new(self.state) }
    }
}

impl Machine {
    /// Compile a script. `name` is how errors call it, an `@` in front.
    ///
    /// # Errors
    /// What is wrong with it, in Lua's words.
    pub fn compile(&mut self, code: &[u8], name: &std::ffi::CStr) -> Result<Compiled, Vec<u8>> {
        let mut stack = self.stack();
        // SAFETY: Lua reads the code, and catches its errors itself.
        let status =
            unsafe { ffi::luaL_loadbuffer(stack.state(), code.as_ptr().cast(), code.len(), name.as_ptr()) };
        if status == ffi::LUA_OK {
            return Ok(Compiled(stack.keep()));
        }
        let text = stack.bytes(-1).unwrap_or_default().to_vec();
        stack.pop(1);
        Err(text)
    }

    /// Forget a script.
    pub fn forget(&mut self, compiled: Compiled) {
        self.stack().forget(compiled.0);
    }

    /// Forget what the last script has left, and add what explains errors.
    fn begin(&mut self) -> Stack<'_> {
        let context = self.context();
        context.end.set(None);
        context.is_replicated.set(true);
        context.reply.borrow_mut().protocol = Protocol::Resp2;
        let mut stack = self.stack();
        stack.set_ended(false);
        stack.set_len(0);
        stack.push_function(explain);
        stack
    }

    /// Prepare a script to run; [`Machine::go_on`] begins it.
    pub fn prepare<'a>(
        &mut self,
        compiled: &Compiled,
        keys: impl ExactSizeIterator<Item = &'a [u8]>,
        arguments: impl ExactSizeIterator<Item = &'a [u8]>,
    ) {
        let mut stack = self.begin();
        stack.get_element(REGISTRY, compiled.0);
        stack.set_readonly(GLOBALS, false);
        push_words(&mut stack, keys);
        stack.set_field(GLOBALS, "KEYS");
        push_words(&mut stack, arguments);
        stack.set_field(GLOBALS, "ARGV");
        stack.set_readonly(GLOBALS, true);
    }

    /// Prepare a function of a library to run, with its keys and arguments.
    pub fn prepare_function<'a>(
        &mut self,
        compiled: &Compiled,
        keys: impl ExactSizeIterator<Item = &'a [u8]>,
        arguments: impl ExactSizeIterator<Item = &'a [u8]>,
    ) {
        let mut stack = self.begin();
        stack.get_element(REGISTRY, compiled.0);
        push_words(&mut stack, keys);
        push_words(&mut stack, arguments);
    }

    /// Have libraries find their globals in another table.
    fn find_globals(&mut self, table: c_int) {
        let Some(LibraryGlobals { found_by, .. }) = self.libraries else { return };
        let mut stack = self.stack();
        stack.get_element(REGISTRY, found_by);
        if table == GLOBALS {
            stack.push_copy(GLOBALS);
        } else {
            stack.get_element(REGISTRY, table);
        }
        stack.set_readonly(-2, false);
        stack.set_field(-2, "__index");
        stack.set_readonly(-1, true);
        stack.pop(1);
    }

    /// Set `redis.REDIS_VERSION` for the scripts and libraries that run from now on.
    pub fn set_redis_version(&mut self, version: Version) {
        if std::mem::replace(&mut self.redis_version, version) == version {
            return;
        }
        let libraries = self.libraries;
        let mut stack = self.stack();
        replace_redis_version(&mut stack, GLOBALS, version);
        if let Some(LibraryGlobals { while_loading, .. }) = libraries {
            stack.get_element(REGISTRY, while_loading);
            replace_redis_version(&mut stack, -1, version);
            stack.pop(1);
        }
    }

    /// Run a library, which registers its functions.
    ///
    /// # Errors
    /// It is none, or takes too long; in Redis's words.
    pub fn load_library(&mut self, code: &[u8]) -> Result<Vec<(Registration, Compiled)>, Vec<u8>> {
        let Some(LibraryGlobals { seen, while_loading, .. }) = self.libraries else { return Ok(Vec::new()) };
        let compiled = self
            .compile(code, c"@user_function")
            .map_err(|text| [b"ERR Error compiling function: ", &text[..]].concat())?;
        let mut stack = self.begin();
        stack.get_element(REGISTRY, compiled.0);
        stack.get_element(REGISTRY, seen);
        stack.set_globals_of(-2);
        self.forget(compiled);
        self.find_globals(while_loading);
        self.begin_slice(LOADING_US);
        while self.go_on() != Step::Done {
            // It has nothing else to leave its stack for.
            self.end("ERR FUNCTION LOAD timeout");
        }
        self.find_globals(GLOBALS);
        let has_failed = self.context().has_failed.get();
        let registrations = self.context().registrations.take();
        let mut stack = self.stack();
        let failure = if has_failed { Failure::of(&mut stack, true) } else { None };
        stack.set_len(0);
        let Some(failure) = failure else {
            let functions = registrations.into_iter();
            return Ok(functions
                .map(|function| (Compiled(function.function), function))
                .map(|(c, f)| (f, c))
                .collect());
        };
        registrations.into_iter().for_each(|function| stack.forget(function.function));
        Err([b"ERR Error registering functions: ", failure.text_alone()].concat())
    }

    /// Let scripts use so much memory, including what earlier ones have left.
    #[inline]
    pub fn limit_memory(&mut self, bytes: usize) {
        self.context().memory.set_limit(bytes);
    }

    /// Give the script so much time from now on, before it is interrupted.
    pub fn begin_slice(&mut self, length_us: f64) {
        self.context().slice.set((ticks(), length_us));
    }

    /// Whether the script has had its time.
    #[inline]
    pub fn is_slice_over(&self) -> bool {
        self.context().is_slice_over()
    }

    /// Run the script until it wants something, or is over.
    #[inline]
    pub fn go_on(&mut self) -> Step {
        match self.run.resume(()) {
            CoroutineResult::Yield(step) => step,
            CoroutineResult::Return(()) => Step::Done,
        }
    }

    /// Have the script end with an error, which it can't catch, as soon as it goes on.
    pub fn end(&mut self, text: &'static str) {
        self.context().end.set(Some(text));
    }

    /// What the script wants to be run, and where the reply belongs.
    #[inline]
    pub fn request(&mut self) -> (std::cell::Ref<'_, Words>, std::cell::RefMut<'_, Reply>) {
        let context = self.context();
        (context.words.borrow(), context.reply.borrow_mut())
    }

    /// Whether what the script's commands change is replicated.
    #[inline]
    pub fn is_replicated(&self) -> bool {
        self.context().is_replicated.get()
    }

    /// Write what a script that is over has returned.
    ///
    /// # Errors
    /// It has failed, or returned an error.
    pub fn finish(&mut self, reply: &mut Reply) -> Result<(), Failure> {
        let context = self.context();
        let (protocol, has_failed) = (context.reply.borrow().protocol, context.has_failed.get());
        let mut stack = self.stack();
        let result = match Failure::of(&mut stack, has_failed) {
            Some(failure) => Err(failure),
            None => {
                write_value(&mut stack, reply, protocol, 0);
                Ok(())
            }
        };
        stack.set_len(0);
        self.context().release_large_buffers();
        if self.used_bytes() >= COLLECTED_BYTES_MIN {
            self.collect_garbage();
        }
        result
    }

    /// Free what scripts have left behind.
    pub fn collect_garbage(&mut self) {
        // SAFETY: nothing of ours is called by that.
        unsafe { ffi::lua_gc(self.state.as_ptr(), ffi::LUA_GCCOLLECT, 0) };
    }

    /// Bytes that the state uses.
    pub fn used_bytes(&self) -> usize {
        self.context().memory.used_bytes()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // SAFETY: what a script that is under way has on its stack refers to nothing else than the state and the context,
        // and both are freed here. That its own destructors do not run leaks a few bytes at most.
        unsafe {
            self.run.force_reset();
            ffi::lua_close(self.state.as_ptr());
            drop(Box::from_raw(self.context.as_ptr()));
        }
    }
}

/// Add a table with these words.
fn push_words<'a>(stack: &mut Stack<'_>, words: impl ExactSizeIterator<Item = &'a [u8]>) {
    stack.push_table(words.len(), 0);
    for (index, word) in (1..).zip(words) {
        stack.push_bytes(word);
        stack.set_element(-2, index);
    }
}
