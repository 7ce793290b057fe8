//! A Lua interpreter that runs in a stackful coroutine, so that a script can be suspended and resumed at any
//! point.
//!
//! The interpreter has no access to keys or clients. To run a command, a script suspends and the host handles
//! the request; see [`YieldReason`].

use std::ffi::c_int;
use std::io;
use std::ptr::NonNull;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult};
use mlua_sys as ffi;
use pycluster_resp::{ArgsBuilder, Protocol, Reply};
use pycluster_system::clock::ticks;
use pycluster_system::version::{REDIS_VERSION, Version};

use super::context::{Context, YieldReason};
use super::error::{ScriptError, error_handler};
use super::interrupt::count_hook;
use super::memory::allocate;
use super::registration::{Registration, push_loading_globals};
use super::sandbox::{freeze_table, install_globals};
use super::server_table::replace_redis_version;
use super::stack::{GLOBALS_INDEX, REGISTRY_INDEX, Stack};
use super::to_reply::write_value;

/// The coroutine's stack size, the same as a process's default. Lua limits the call depth by count, and each
/// call may need a buffer of a few kilobytes. Only pages that have been touched use physical memory.
const STACK_BYTES: usize = 8 << 20;
/// Number of Lua instructions between two checks of the time slice: about 50 microseconds.
const INSTRUCTIONS_PER_CHECK: c_int = 10_000;
/// If at least this much memory is in use when a script ends, a full garbage collection runs. Otherwise
/// collection is incremental.
const FULL_GC_BYTES_MIN: usize = 16 << 20;

/// The time limit for a function library to run and register its functions.
const LOAD_TIMEOUT_US: f64 = 500_000.0;

/// A compiled script or function, as a reference into the Lua registry.
#[derive(Debug, PartialEq, Eq)]
pub struct CompiledRef(c_int);

/// A Lua state and the coroutine that runs its scripts.
pub struct Interpreter {
    state: NonNull<ffi::lua_State>,
    context: NonNull<Context>,
    coroutine: Coroutine<(), YieldReason, ()>,
    /// The global environment of function libraries, which is switched while a library loads.
    libraries: Option<LibraryGlobals>,
    /// The current value of `redis.REDIS_VERSION`.
    redis_version: Version,
}

/// Registry references to the tables that make up the global environment of function libraries.
#[derive(Clone, Copy, Debug)]
struct LibraryGlobals {
    /// The environment table of every library. It is always empty, so all reads go to its metatable.
    proxy: c_int,
    /// The metatable, whose `__index` selects the actual globals.
    proxy_metatable: c_int,
    loading_globals: c_int,
}

// SAFETY: the machine exclusively owns everything that the coroutine stack and the Lua state refer to, and
// none of it is thread-local.
unsafe impl Send for Interpreter {}

impl std::fmt::Debug for Interpreter {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Machine").field("context", self.context()).finish_non_exhaustive()
    }
}

impl Interpreter {
    /// Creates an interpreter for EVAL scripts with a memory limit of `limit_bytes`.
    ///
    /// # Errors
    /// The coroutine stack or the Lua state cannot be allocated.
    pub fn new(limit_bytes: usize) -> io::Result<Self> {
        let mut interpreter = Self::empty(limit_bytes)?;
        install_globals(&mut interpreter.stack(), true);
        Ok(interpreter)
    }

    /// Creates an interpreter for function libraries.
    ///
    /// # Errors
    /// The coroutine stack or the Lua state cannot be allocated.
    pub fn for_libraries(limit_bytes: usize) -> io::Result<Self> {
        let mut interpreter = Self::empty(limit_bytes)?;
        let mut stack = interpreter.stack();
        install_globals(&mut stack, false);
        push_loading_globals(&mut stack);
        freeze_table(&mut stack);
        let loading_globals = stack.create_ref();
        stack.push_table(0, 0);
        stack.push_table(0, 1);
        stack.push_copy(-1);
        let proxy_metatable = stack.create_ref();
        stack.set_metatable(-2);
        stack.set_readonly(-1, true);
        let proxy = stack.create_ref();
        interpreter.libraries = Some(LibraryGlobals { proxy, proxy_metatable, loading_globals });
        interpreter.redirect_globals(GLOBALS_INDEX);
        Ok(interpreter)
    }

    /// Creates an interpreter with no globals.
    fn empty(limit_bytes: usize) -> io::Result<Self> {
        let stack = DefaultStack::new(STACK_BYTES)?;
        let context = NonNull::from(Box::leak(Box::new(Context::new(limit_bytes))));
        // SAFETY: `allocate` requires a `Context` pointer as its user data. The context stays valid until
        // `drop` frees it, after closing the state.
        let state = unsafe { ffi::lua_newstate(allocate, context.as_ptr().cast()) };
        let state = NonNull::new(state).ok_or(io::ErrorKind::OutOfMemory)?;
        // SAFETY: the coroutine is only resumed through the `Interpreter`, which keeps the state and the
        // context alive. `lua_pcall` catches all Lua errors, so no error unwinds out of this closure.
        let run = Coroutine::with_stack(stack, move |yielder, ()| unsafe {
            context.as_ref().yielder.set(Some(NonNull::from(yielder)));
            loop {
                context.as_ref().memory.set_unlimited(false);
                // The Lua stack holds the error handler, the function and, for a library function, the keys
                // and the arguments.
                let values = ffi::lua_gettop(state.as_ptr());
                let status = ffi::lua_pcall(state.as_ptr(), values - 2, 1, 1);
                context.as_ref().has_failed.set(status != ffi::LUA_OK);
                context.as_ref().memory.set_unlimited(true);
                yielder.suspend(YieldReason::Done);
            }
        });
        let interpreter =
            Self { state, context, coroutine: run, libraries: None, redis_version: REDIS_VERSION };
        // SAFETY: `state` is live and was created with a `Context`, as the hook requires.
        unsafe {
            ffi::lua_sethook(state.as_ptr(), Some(count_hook), ffi::LUA_MASKCOUNT, INSTRUCTIONS_PER_CHECK)
        };
        Ok(interpreter)
    }

    fn context(&self) -> &Context {
        // SAFETY: the context is only freed in `drop`, and is only accessed through shared references.
        unsafe { self.context.as_ref() }
    }

    fn stack(&mut self) -> Stack<'_> {
        // SAFETY: the state and its `Context` live as long as the machine. The memory limit is off whenever
        // the host has control, as `Stack::new` requires.
        unsafe { Stack::new(self.state) }
    }
}

impl Interpreter {
    /// Compiles a script. `name` is the chunk name for error messages, prefixed with `@`.
    ///
    /// # Errors
    /// Returns Lua's compile error message.
    pub fn compile(&mut self, code: &[u8], name: &std::ffi::CStr) -> Result<CompiledRef, Vec<u8>> {
        let mut stack = self.stack();
        // SAFETY: `code` is valid for its length and `name` is NUL-terminated. `luaL_loadbuffer` runs in
        // protected mode, so errors are returned as a status.
        let status =
            unsafe { ffi::luaL_loadbuffer(stack.state(), code.as_ptr().cast(), code.len(), name.as_ptr()) };
        if status == ffi::LUA_OK {
            return Ok(CompiledRef(stack.create_ref()));
        }
        let text = stack.bytes(-1).unwrap_or_default().to_vec();
        stack.pop(1);
        Err(text)
    }

    /// Releases a compiled script, so that it can be garbage collected.
    pub fn release(&mut self, compiled: CompiledRef) {
        self.stack().release_ref(compiled.0);
    }

    /// Resets the state left by the previous script and pushes the error handler.
    fn reset_for_run(&mut self) -> Stack<'_> {
        let context = self.context();
        context.abort_error.set(None);
        context.is_replicated.set(true);
        context.awaits_replica.set(false);
        context.reply.borrow_mut().protocol = Protocol::Resp2;
        let mut stack = self.stack();
        stack.set_aborting(false);
        stack.set_len(0);
        stack.push_function(error_handler);
        stack
    }

    /// Sets up a script with its `KEYS` and `ARGV`. [`Interpreter::resume`] starts it.
    pub fn prepare<'a>(
        &mut self,
        compiled: &CompiledRef,
        keys: impl ExactSizeIterator<Item = &'a [u8]>,
        arguments: impl ExactSizeIterator<Item = &'a [u8]>,
    ) {
        let mut stack = self.reset_for_run();
        stack.get_element(REGISTRY_INDEX, compiled.0);
        stack.set_readonly(GLOBALS_INDEX, false);
        push_string_array(&mut stack, keys);
        stack.set_field(GLOBALS_INDEX, "KEYS");
        push_string_array(&mut stack, arguments);
        stack.set_field(GLOBALS_INDEX, "ARGV");
        stack.set_readonly(GLOBALS_INDEX, true);
    }

    /// Sets up a library function with its keys and arguments.
    pub fn prepare_function<'a>(
        &mut self,
        compiled: &CompiledRef,
        keys: impl ExactSizeIterator<Item = &'a [u8]>,
        arguments: impl ExactSizeIterator<Item = &'a [u8]>,
    ) {
        let mut stack = self.reset_for_run();
        stack.get_element(REGISTRY_INDEX, compiled.0);
        push_string_array(&mut stack, keys);
        push_string_array(&mut stack, arguments);
    }

    /// Redirects the global lookups of libraries to `table`, which is `GLOBALS_INDEX` or a registry
    /// reference.
    fn redirect_globals(&mut self, table: c_int) {
        let Some(LibraryGlobals { proxy_metatable, .. }) = self.libraries else { return };
        let mut stack = self.stack();
        stack.get_element(REGISTRY_INDEX, proxy_metatable);
        if table == GLOBALS_INDEX {
            stack.push_copy(GLOBALS_INDEX);
        } else {
            stack.get_element(REGISTRY_INDEX, table);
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
        replace_redis_version(&mut stack, GLOBALS_INDEX, version);
        if let Some(LibraryGlobals { loading_globals, .. }) = libraries {
            stack.get_element(REGISTRY_INDEX, loading_globals);
            replace_redis_version(&mut stack, -1, version);
            stack.pop(1);
        }
    }

    /// Runs a library's code and returns the functions that it registers.
    ///
    /// # Errors
    /// The code does not compile, raises an error or times out. The message is the same as in Redis.
    pub fn load_library(&mut self, code: &[u8]) -> Result<Vec<(Registration, CompiledRef)>, Vec<u8>> {
        let Some(LibraryGlobals { proxy, loading_globals, .. }) = self.libraries else {
            return Ok(Vec::new());
        };
        let compiled = self
            .compile(code, c"@user_function")
            .map_err(|text| [b"ERR Error compiling function: ", &text[..]].concat())?;
        let mut stack = self.reset_for_run();
        stack.get_element(REGISTRY_INDEX, compiled.0);
        stack.get_element(REGISTRY_INDEX, proxy);
        stack.set_environment(-2);
        self.release(compiled);
        self.redirect_globals(loading_globals);
        self.begin_time_slice(LOAD_TIMEOUT_US);
        while self.resume() != YieldReason::Done {
            // A loading library cannot run commands, so it only suspends when its time is up.
            self.abort("ERR FUNCTION LOAD timeout");
        }
        self.redirect_globals(GLOBALS_INDEX);
        let has_failed = self.context().has_failed.get();
        let registrations = self.context().registrations.take();
        let mut stack = self.stack();
        let failure = if has_failed { ScriptError::from_stack(&mut stack, true) } else { None };
        stack.set_len(0);
        let Some(failure) = failure else {
            let functions = registrations.into_iter();
            return Ok(functions
                .map(|function| (CompiledRef(function.function), function))
                .map(|(c, f)| (f, c))
                .collect());
        };
        registrations.into_iter().for_each(|function| stack.release_ref(function.function));
        Err([b"ERR Error registering functions: ", failure.message()].concat())
    }

    /// Sets the memory limit. Memory left over from earlier scripts counts towards it.
    #[inline]
    pub fn set_memory_limit(&mut self, bytes: usize) {
        self.context().memory.set_limit(bytes);
    }

    /// Starts a time slice of `length_us` microseconds, after which the script is suspended.
    pub fn begin_time_slice(&mut self, length_us: f64) {
        self.context().time_slice.set((ticks(), length_us));
    }

    /// Returns true if the script has used up its time slice.
    #[inline]
    pub fn is_time_slice_over(&self) -> bool {
        self.context().is_time_slice_over()
    }

    /// Runs the script until it suspends or finishes.
    #[inline]
    pub fn resume(&mut self) -> YieldReason {
        match self.coroutine.resume(()) {
            CoroutineResult::Yield(step) => step,
            CoroutineResult::Return(()) => YieldReason::Done,
        }
    }

    /// Makes the script abort with an uncatchable error when it is resumed.
    pub fn abort(&mut self, text: &'static str) {
        self.context().abort_error.set(Some(text));
    }

    /// Returns the arguments of the requested command and the buffer for its reply.
    #[inline]
    pub fn request_and_reply_buffers(
        &mut self,
    ) -> (std::cell::Ref<'_, ArgsBuilder>, std::cell::RefMut<'_, Reply>) {
        let context = self.context();
        (context.args.borrow(), context.reply.borrow_mut())
    }

    /// Returns true if the effects of the script's commands are replicated.
    #[inline]
    pub fn is_replicated(&self) -> bool {
        self.context().is_replicated.get()
    }

    /// Returns true if the script's reply must wait for a replica on another host.
    #[inline]
    pub fn awaits_replica(&self) -> bool {
        self.context().awaits_replica.get()
    }

    /// Writes the return value of a finished script to `reply`.
    ///
    /// # Errors
    /// The script raised or returned an error.
    pub fn finish(&mut self, reply: &mut Reply) -> Result<(), ScriptError> {
        let context = self.context();
        let (protocol, has_failed) = (context.reply.borrow().protocol, context.has_failed.get());
        let mut stack = self.stack();
        let result = match ScriptError::from_stack(&mut stack, has_failed) {
            Some(failure) => Err(failure),
            None => {
                write_value(&mut stack, reply, protocol, 0);
                Ok(())
            }
        };
        stack.set_len(0);
        self.context().release_large_buffers();
        if self.used_bytes() >= FULL_GC_BYTES_MIN {
            self.collect_garbage();
        }
        result
    }

    /// Runs a full garbage collection.
    pub(crate) fn collect_garbage(&mut self) {
        // SAFETY: the state is live, and a collection does not call any of our native functions.
        unsafe { ffi::lua_gc(self.state.as_ptr(), ffi::LUA_GCCOLLECT, 0) };
    }

    /// Returns the memory usage of the Lua state in bytes.
    pub fn used_bytes(&self) -> usize {
        self.context().memory.used_bytes()
    }
}

impl Drop for Interpreter {
    fn drop(&mut self) {
        // SAFETY: the frames of a suspended script only refer to the state and the context, and both are
        // freed here. Skipping their destructors leaks a few bytes at most. The context came from
        // `Box::leak`, and is freed last because `lua_close` still uses it.
        unsafe {
            self.coroutine.force_reset();
            ffi::lua_close(self.state.as_ptr());
            drop(Box::from_raw(self.context.as_ptr()));
        }
    }
}

/// Pushes an array of strings.
fn push_string_array<'a>(stack: &mut Stack<'_>, strings: impl ExactSizeIterator<Item = &'a [u8]>) {
    stack.push_table(strings.len(), 0);
    for (index, string) in (1..).zip(strings) {
        stack.push_bytes(string);
        stack.set_element(-2, index);
    }
}
