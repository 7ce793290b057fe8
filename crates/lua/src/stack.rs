//! A wrapper around the Lua C API's value stack, which holds the arguments, results and temporaries of native
//! functions.
//!
//! All value operations of the C API that the engine uses are wrapped here. Their safety rests on three
//! rules:
//!
//! - No call raises a Lua error, which would jump over Rust frames. The memory limit is off while Rust code
//!   runs (see [`super::memory`]), and no method invokes script code or metamethods.
//! - String bytes borrow the `Stack`, so the string cannot be popped and collected while they are in use.
//! - Callers pass valid indexes, and call [`Stack::reserve`] before pushing more than a few values.

use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::ptr::NonNull;

use mlua_sys as ffi;

use super::context::Context;
use super::function::{self, NativeFunction, RaisedError};

unsafe extern "C-unwind" {
    // Functions that build/edits.rs adds to Lua.
    fn lua_setreadonly(state: *mut ffi::lua_State, index: c_int, readonly: c_int);
    fn lua_isreadonly(state: *mut ffi::lua_State, index: c_int) -> c_int;
    fn lua_setended(state: *mut ffi::lua_State, aborting: c_int);
}

/// Pseudo-index of the table of globals.
pub(crate) const GLOBALS_INDEX: c_int = ffi::LUA_GLOBALSINDEX;
/// Pseudo-index of the registry, a table that scripts cannot access.
pub(crate) const REGISTRY_INDEX: c_int = ffi::LUA_REGISTRYINDEX;

/// The type of a Lua value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LuaType {
    /// There is no value at the index.
    None,
    Nil,
    Boolean,
    LightUserdata,
    Number,
    String,
    Table,
    Function,
    Userdata,
    Thread,
}

impl LuaType {
    fn from_raw(kind: c_int) -> Self {
        match kind {
            ffi::LUA_TNIL => Self::Nil,
            ffi::LUA_TBOOLEAN => Self::Boolean,
            ffi::LUA_TLIGHTUSERDATA => Self::LightUserdata,
            ffi::LUA_TNUMBER => Self::Number,
            ffi::LUA_TSTRING => Self::String,
            ffi::LUA_TTABLE => Self::Table,
            ffi::LUA_TFUNCTION => Self::Function,
            ffi::LUA_TUSERDATA => Self::Userdata,
            ffi::LUA_TTHREAD => Self::Thread,
            _ => Self::None,
        }
    }

    /// Returns Lua's name for the type.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "no value",
            Self::Nil => "nil",
            Self::Boolean => "boolean",
            Self::LightUserdata | Self::Userdata => "userdata",
            Self::Number => "number",
            Self::String => "string",
            Self::Table => "table",
            Self::Function => "function",
            Self::Thread => "thread",
        }
    }
}

/// A source location in a script.
#[derive(Debug)]
pub(crate) struct SourceLocation {
    pub source: Vec<u8>,
    pub line: i32,
    pub(crate) is_native: bool,
}

/// The Lua stack of the current call. Indexes count up from 1 at the bottom, or down from -1 at the top.
#[derive(Debug)]
pub(crate) struct Stack<'c> {
    state: NonNull<ffi::lua_State>,
    context: PhantomData<&'c Context>,
}

impl<'c> Stack<'c> {
    /// Wraps the stack of `state`.
    ///
    /// # Safety
    /// While the `Stack` is in use, `state` must stay live, must have a [`Context`] as its allocator data,
    /// and must have its memory limit disabled.
    #[inline]
    pub(crate) unsafe fn new(state: NonNull<ffi::lua_State>) -> Self {
        Self { state, context: PhantomData }
    }

    #[inline]
    pub(super) fn state(&self) -> *mut ffi::lua_State {
        self.state.as_ptr()
    }

    /// Returns the context shared with the host.
    #[inline]
    pub(crate) fn context(&self) -> &'c Context {
        let mut context: *mut c_void = std::ptr::null_mut();
        // SAFETY: `new` requires a live state whose allocator data is a `Context`, and the context outlives
        // the state.
        unsafe {
            ffi::lua_getallocf(self.state(), &raw mut context);
            &*context.cast::<Context>()
        }
    }

    /// Returns the number of values on the stack.
    #[inline]
    pub(crate) fn len(&self) -> c_int {
        // SAFETY: the state is live, as `new` requires, and `lua_gettop` only reads it.
        unsafe { ffi::lua_gettop(self.state()) }
    }

    /// Pops values or pushes nils until the stack holds `count` values.
    #[inline]
    pub(crate) fn set_len(&mut self, count: c_int) {
        debug_assert!(count >= 0);
        // SAFETY: the state is live, and callers pass a non-negative count within the stack's capacity.
        // `&mut self` rules out borrows of the popped strings.
        unsafe { ffi::lua_settop(self.state(), count) }
    }

    /// Pops `count` values.
    #[inline]
    pub(crate) fn pop(&mut self, count: c_int) {
        debug_assert!(count <= self.len());
        // SAFETY: the state is live, and callers pop at most `len()` values. `&mut self` rules out borrows of
        // the popped strings.
        unsafe { ffi::lua_settop(self.state(), -count - 1) }
    }

    /// Ensures space for `count` more values. Returns false if that would exceed Lua's stack limit.
    #[inline]
    #[must_use]
    pub(crate) fn reserve(&mut self, count: c_int) -> bool {
        // SAFETY: the state is live and the memory limit is off, so growing the stack does not raise an
        // error.
        unsafe { ffi::lua_checkstack(self.state(), count) != 0 }
    }

    /// Returns the type of the value at `index`.
    #[inline]
    pub(crate) fn type_of(&self, index: c_int) -> LuaType {
        // SAFETY: the state is live. `lua_type` only reads, and returns `LUA_TNONE` for an index above the
        // top.
        LuaType::from_raw(unsafe { ffi::lua_type(self.state(), index) })
    }

    /// Returns the value of a number or numeric string, or 0 for anything else.
    #[inline]
    pub(crate) fn number(&self, index: c_int) -> f64 {
        // SAFETY: the state is live. `lua_tonumber` accepts a value of any type and never raises an error.
        unsafe { ffi::lua_tonumber(self.state(), index) }
    }

    /// Returns true if the value is a number or a numeric string.
    #[inline]
    pub(crate) fn is_number(&self, index: c_int) -> bool {
        // SAFETY: the state is live. `lua_isnumber` accepts a value of any type and never raises an error.
        unsafe { ffi::lua_isnumber(self.state(), index) != 0 }
    }

    /// Returns true if the value is truthy, that is, neither nil nor false.
    #[inline]
    pub(crate) fn is_truthy(&self, index: c_int) -> bool {
        // SAFETY: the state is live. `lua_toboolean` accepts a value of any type and never raises an error.
        unsafe { ffi::lua_toboolean(self.state(), index) != 0 }
    }

    /// Returns the pointer of a light userdata.
    #[inline]
    pub(crate) fn pointer(&self, index: c_int) -> *mut c_void {
        // SAFETY: the state is live. `lua_touserdata` returns null for other types, and the pointer is not
        // dereferenced here.
        unsafe { ffi::lua_touserdata(self.state(), index) }
    }

    /// Returns the bytes of a string. A number is first converted to a string in place.
    #[inline]
    pub(crate) fn bytes(&self, index: c_int) -> Option<&[u8]> {
        let mut length = 0;
        // SAFETY: `lua_tolstring` returns null or a pointer to `length` bytes. The result borrows `self`, so
        // the string stays on the stack and is not collected.
        unsafe {
            let start = ffi::lua_tolstring(self.state(), index, &raw mut length);
            (!start.is_null()).then(|| std::slice::from_raw_parts(start.cast(), length))
        }
    }

    /// Pushes nil.
    #[inline]
    pub(crate) fn push_nil(&mut self) {
        // SAFETY: the state is live, and callers keep a stack slot free (see `reserve`).
        unsafe { ffi::lua_pushnil(self.state()) }
    }

    /// Pushes a number.
    #[inline]
    pub(crate) fn push_number(&mut self, value: f64) {
        // SAFETY: the state is live, and callers keep a stack slot free (see `reserve`).
        unsafe { ffi::lua_pushnumber(self.state(), value) }
    }

    /// Pushes a boolean.
    #[inline]
    pub(crate) fn push_boolean(&mut self, value: bool) {
        // SAFETY: the state is live, and callers keep a stack slot free (see `reserve`).
        unsafe { ffi::lua_pushboolean(self.state(), c_int::from(value)) }
    }

    /// Pushes a string.
    #[inline]
    pub(crate) fn push_bytes(&mut self, bytes: &[u8]) {
        // SAFETY: Lua copies `bytes` during the call. Callers keep a stack slot free, and the memory limit is
        // off, so the allocation does not raise an error.
        unsafe { ffi::lua_pushlstring_(self.state(), bytes.as_ptr().cast(), bytes.len()) }
    }

    /// Pushes a light userdata, which is opaque to scripts.
    #[inline]
    pub(crate) fn push_pointer(&mut self, pointer: *mut c_void) {
        // SAFETY: the state is live, and callers keep a stack slot free. Lua never dereferences the pointer.
        unsafe { ffi::lua_pushlightuserdata(self.state(), pointer) }
    }

    /// Pushes an empty table, preallocated for `elements` array elements and `fields` other fields.
    #[inline]
    pub(crate) fn push_table(&mut self, elements: usize, fields: usize) {
        // Cap the size hints, because an announced length may exceed the actual data.
        let size_hint = |count: usize| count.min(1 << 16) as c_int;
        // SAFETY: callers keep a stack slot free. The sizes are capped and the memory limit is off, so the
        // allocation does not raise an error.
        unsafe { ffi::lua_createtable(self.state(), size_hint(elements), size_hint(fields)) }
    }

    /// Pushes a native function.
    pub(crate) fn push_function(&mut self, function: NativeFunction) {
        function::push(self, function);
    }

    /// Stores `functions` in the table on top of the stack.
    pub(crate) fn add_functions(&mut self, functions: &[(&str, NativeFunction)]) {
        for (name, function) in functions {
            self.push_function(*function);
            self.set_field(-2, name);
        }
    }

    /// Pushes a copy of the value at `index`.
    #[inline]
    pub(crate) fn push_copy(&mut self, index: c_int) {
        // SAFETY: the state is live, and callers pass a valid index and keep a stack slot free.
        unsafe { ffi::lua_pushvalue(self.state(), index) }
    }

    /// Moves the top value to `index`, shifting the values from there upwards.
    #[inline]
    pub(crate) fn insert(&mut self, index: c_int) {
        // SAFETY: the state is live, and callers pass a valid stack index. `lua_insert` only reorders values.
        unsafe { ffi::lua_insert(self.state(), index) }
    }

    /// Replaces the key on top of the stack with its value in `table`, and returns the value's type.
    #[inline]
    pub(crate) fn get(&mut self, table: c_int) -> LuaType {
        debug_assert_eq!(self.type_of(table), LuaType::Table);
        // SAFETY: callers pass the index of a table and have pushed a key. Raw access invokes no metamethods.
        unsafe { ffi::lua_rawget_(self.state(), table) };
        self.type_of(-1)
    }

    /// Pushes `table[name]` and returns its type.
    #[inline]
    pub(crate) fn get_field(&mut self, table: c_int, name: &str) -> LuaType {
        let table = self.absolute_index(table);
        self.push_bytes(name.as_bytes());
        self.get(table)
    }

    /// Pushes `table[index]` and returns its type.
    #[inline]
    pub(crate) fn get_element(&mut self, table: c_int, index: c_int) -> LuaType {
        debug_assert_eq!(self.type_of(table), LuaType::Table);
        // SAFETY: callers pass the index of a table and keep a stack slot free. Raw access invokes no
        // metamethods.
        unsafe { ffi::lua_rawgeti_(self.state(), table, index) };
        self.type_of(-1)
    }

    /// Pops a value and the key below it, and stores them in `table`. The key must not be nil or NaN, and the
    /// table must not be read-only.
    #[inline]
    pub(crate) fn set(&mut self, table: c_int) {
        debug_assert!(self.type_of(table) == LuaType::Table && !self.is_readonly(table));
        debug_assert_ne!(self.type_of(-2), LuaType::Nil);
        // SAFETY: callers pass a writable table and a key that is not nil or NaN, and the memory limit is
        // off, so `lua_rawset` does not raise an error. It invokes no metamethods.
        unsafe { ffi::lua_rawset(self.state(), table) }
    }

    /// Pops a value and stores it as `table[name]`.
    #[inline]
    pub(crate) fn set_field(&mut self, table: c_int, name: &str) {
        let table = self.absolute_index(table);
        self.push_bytes(name.as_bytes());
        self.insert(-2);
        self.set(table);
    }

    /// Pops a value and stores it as `table[index]`.
    #[inline]
    pub(crate) fn set_element(&mut self, table: c_int, index: c_int) {
        debug_assert!(self.type_of(table) == LuaType::Table && !self.is_readonly(table));
        // SAFETY: callers pass a writable table and have pushed a value, and the memory limit is off, so
        // `lua_rawseti` does not raise an error. It invokes no metamethods.
        unsafe { ffi::lua_rawseti_(self.state(), table, index) }
    }

    /// Pops a key and pushes the next key and value of `table`. At the end, pushes nothing and returns false.
    /// No keys may be added to the table during the traversal.
    #[inline]
    pub(crate) fn next(&mut self, table: c_int) -> bool {
        // SAFETY: callers pass the index of a table and keep a stack slot free. The key on top is nil or an
        // existing key, so `lua_next` does not raise an error.
        unsafe { ffi::lua_next(self.state(), table) != 0 }
    }

    /// Pops a table and sets it as the metatable of `table`.
    pub(crate) fn set_metatable(&mut self, table: c_int) {
        // SAFETY: callers pass the index of a writable table and have pushed the metatable, so no error is
        // raised.
        unsafe { ffi::lua_setmetatable(self.state(), table) };
    }

    /// Pushes the metatable of the value at `index`. If it has none, pushes nothing and returns false.
    pub(crate) fn get_metatable(&mut self, index: c_int) -> bool {
        // SAFETY: the state is live, and callers keep a stack slot free. `lua_getmetatable` accepts a value
        // of any type.
        unsafe { ffi::lua_getmetatable(self.state(), index) != 0 }
    }

    /// Pops a table and sets it as the environment of `function`.
    pub(crate) fn set_environment(&mut self, function: c_int) {
        debug_assert!(self.type_of(function) == LuaType::Function && self.type_of(-1) == LuaType::Table);
        // SAFETY: callers pass the index of a function and have pushed a table, as `lua_setfenv` requires.
        unsafe { ffi::lua_setfenv(self.state(), function) };
    }

    /// Sets or clears the read-only flag of a table.
    pub(crate) fn set_readonly(&mut self, table: c_int, readonly: bool) {
        debug_assert_eq!(self.type_of(table), LuaType::Table);
        // SAFETY: the state is live, and callers pass the index of a table. `lua_setreadonly` only sets a
        // flag in it.
        unsafe { lua_setreadonly(self.state(), table, c_int::from(readonly)) }
    }

    /// Returns true if the table is read-only.
    pub(crate) fn is_readonly(&self, table: c_int) -> bool {
        // SAFETY: the state is live, and callers pass the index of a table. `lua_isreadonly` only reads its
        // flag.
        unsafe { lua_isreadonly(self.state(), table) != 0 }
    }

    /// Sets whether the script is being aborted. During the abort, the script cannot catch errors.
    pub(crate) fn set_aborting(&mut self, aborting: bool) {
        // SAFETY: the state is live, and `lua_setended` only sets a flag in it.
        unsafe { lua_setended(self.state(), c_int::from(aborting)) }
    }

    /// Pops a value, stores it in the [`REGISTRY_INDEX`], and returns its reference.
    pub(crate) fn create_ref(&mut self) -> c_int {
        // SAFETY: callers have pushed a value. The registry is a writable table and the memory limit is off,
        // so no error is raised.
        unsafe { ffi::luaL_ref(self.state(), REGISTRY_INDEX) }
    }

    /// Releases a reference returned by [`Stack::create_ref`].
    pub(crate) fn release_ref(&mut self, reference: c_int) {
        // SAFETY: callers pass a reference from `create_ref` and release it only once. The registry is
        // writable, so no error is raised.
        unsafe { ffi::luaL_unref(self.state(), REGISTRY_INDEX, reference) }
    }

    /// Converts `index` to an absolute index, which stays valid when more values are pushed.
    #[inline]
    pub(crate) fn absolute_index(&self, index: c_int) -> c_int {
        if index < 0 && index > REGISTRY_INDEX { self.len() + index + 1 } else { index }
    }

    /// Prefixes the string on top of the stack with the source location of the calling script.
    pub(crate) fn prepend_location(&mut self) {
        // SAFETY: the top value is a string and `luaL_where` pushes another, so `lua_concat` invokes no
        // metamethods. The memory limit is off, so no error is raised.
        unsafe {
            ffi::luaL_where(self.state(), 1);
            ffi::lua_insert(self.state(), -2);
            ffi::lua_concat(self.state(), 2);
        }
    }

    /// Returns the source location of the frame `level` calls above the current one.
    pub(crate) fn location(&self, level: c_int) -> Option<SourceLocation> {
        // SAFETY: `lua_Debug` is a plain C struct, so all zeros is valid. After a successful `lua_getstack`,
        // `lua_getinfo` with "Sl" sets `source` and `what` to C strings that live as long as the frame's
        // function.
        unsafe {
            let mut found = std::mem::zeroed::<ffi::lua_Debug>();
            if ffi::lua_getstack(self.state(), level, &raw mut found) == 0 {
                return None;
            }
            ffi::lua_getinfo(self.state(), c"Sl".as_ptr(), &raw mut found);
            Some(SourceLocation {
                source: std::ffi::CStr::from_ptr(found.source).to_bytes().to_vec(),
                line: found.currentline,
                is_native: *found.what == b'C' as std::ffi::c_char,
            })
        }
    }
}

/// Type-checked access to arguments.
impl Stack<'_> {
    /// Returns a numeric argument.
    ///
    /// # Errors
    /// The argument is neither a number nor a numeric string.
    pub(crate) fn number_argument(&self, index: c_int) -> Result<f64, RaisedError> {
        if self.is_number(index) {
            Ok(self.number(index))
        } else {
            Err(self.type_error(index, LuaType::Number))
        }
    }

    /// Returns a numeric argument, truncated to an integer.
    ///
    /// # Errors
    /// The argument is neither a number nor a numeric string.
    pub(crate) fn integer_argument(&self, index: c_int) -> Result<i64, RaisedError> {
        self.number_argument(index).map(truncate_to_i64)
    }

    /// Returns a string argument. A number is converted to a string.
    ///
    /// # Errors
    /// The argument is neither a string nor a number.
    pub(crate) fn bytes_argument(&self, index: c_int) -> Result<&[u8], RaisedError> {
        self.bytes(index).ok_or_else(|| self.type_error(index, LuaType::String))
    }

    /// Returns the error for an argument of the wrong type.
    pub(crate) fn type_error(&self, index: c_int, expected: LuaType) -> RaisedError {
        let found = self.type_of(index).name();
        RaisedError::Argument(index, format!("{} expected, got {found}", expected.name()))
    }
}

/// Truncates a number to an integer. NaN and out-of-range values become `i64::MIN`, as with a C cast on
/// x86-64.
#[inline]
pub(crate) fn truncate_to_i64(value: f64) -> i64 {
    const I64_LIMIT: f64 = 9_223_372_036_854_775_808.0;
    if (-I64_LIMIT..I64_LIMIT).contains(&value) { value as i64 } else { i64::MIN }
}
