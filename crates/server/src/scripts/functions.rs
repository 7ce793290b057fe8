//! The compiled functions of the stored libraries.

use std::collections::{BTreeMap, HashMap, HashSet};

use pycluster_lua::{CompiledRef, Interpreter};
use pycluster_protocol::CommandError;
use pycluster_system::log_lines;
use pycluster_system::version::Version;

use super::{Libraries, Library, ScriptFlags};

/// The memory limit for loading one library.
const LOAD_MEMORY_BYTES_MAX: usize = 512 << 20;

/// A compiled, callable function.
#[derive(Debug)]
pub struct Function {
    pub name: Vec<u8>,
    pub description: Option<Vec<u8>>,
    pub flags: ScriptFlags,
    pub compiled: CompiledRef,
}

/// A library that has been executed to register its functions.
#[derive(Debug)]
struct LoadedLibrary {
    code: Vec<u8>,
    functions: Vec<Function>,
}

/// All compiled functions. They are kept in sync with [`Libraries`], which come from clients, files and the
/// replication stream.
#[derive(Debug, Default)]
pub struct Functions {
    /// The Lua interpreter, created on first use.
    pub machine: Option<Box<Interpreter>>,
    loaded: BTreeMap<Vec<u8>, LoadedLibrary>,
    /// The library and the position of each function, by the function's name in lower case.
    positions: HashMap<Vec<u8>, (Vec<u8>, usize)>,
    /// The version of [`Libraries`] that was last synced.
    synced_version: u64,
    /// The `redis-version` setting, which libraries can read while they are being loaded.
    pub redis_version: Option<Version>,
}

impl Functions {
    /// Returns the number of functions.
    pub fn count(&self) -> usize {
        self.positions.len()
    }

    /// Returns the memory used by the interpreter, in bytes.
    pub(crate) fn interpreter_bytes(&self) -> usize {
        self.machine.as_ref().map_or(0, |machine| machine.used_bytes())
    }

    /// Returns the functions of a library.
    pub fn library_functions(&self, name: &[u8]) -> &[Function] {
        self.loaded.get(name).map_or(&[], |library| &library.functions)
    }

    /// Looks up a function by name, ignoring case.
    pub fn find(&self, name: &[u8]) -> Option<&Function> {
        let (library, position) = self.positions.get(&name.to_ascii_lowercase())?;
        self.library_functions(library).get(*position)
    }

    /// Applies the changes made to `libraries` since the last call. A library that fails to load has no
    /// functions, and the error is logged.
    pub fn sync_with(&mut self, libraries: &Libraries) {
        if self.synced_version != libraries.version() {
            self.sync_libraries(libraries, libraries.only_change_since(self.synced_version));
        }
    }

    /// Syncs the library `only`, or else all libraries.
    fn sync_libraries(&mut self, libraries: &Libraries, only: Option<&[u8]>) {
        self.synced_version = libraries.version();
        let (loaded_names, mut missing): (Vec<Vec<u8>>, Vec<&Library>) = match only {
            Some(name) => (vec![name.to_vec()], libraries.get(name).into_iter().collect()),
            None => (self.loaded.keys().cloned().collect(), libraries.iter().collect()),
        };
        for name in &loaded_names {
            if self.loaded.get(name).map(|loaded| &loaded.code)
                != libraries.get(name).map(|stored| &stored.code)
            {
                self.unload(name);
            }
        }
        missing.retain(|library| !self.loaded.contains_key(&library.name));
        for library in missing {
            if let Err(error) = self.load(library) {
                let (name, reason) =
                    (String::from_utf8_lossy(&library.name), String::from_utf8_lossy(error.as_bytes()));
                log_lines::add(&format!(
                    "cannot load library {name}, so its functions are unavailable: {reason}"
                ));
                self.loaded.insert(
                    library.name.clone(),
                    LoadedLibrary { code: library.code.clone(), functions: Vec::new() },
                );
            }
        }
    }

    /// Unloads the libraries that are not in `all` or are replaced by a library in `new`.
    pub fn unload_replaced(&mut self, all: &Libraries, new: &[Library]) {
        new.iter().for_each(|library| self.unload(&library.name));
        let obsolete: Vec<Vec<u8>> = self.loaded.keys().filter(|name| !all.contains(name)).cloned().collect();
        obsolete.iter().for_each(|name| self.unload(name));
    }

    /// Like [`Functions::sync_with`], but syncs even if `libraries` has not changed.
    pub fn force_sync_with(&mut self, libraries: &Libraries) {
        self.sync_libraries(libraries, None);
    }

    /// Executes a library to register its functions, replacing any library of the same name.
    ///
    /// # Errors
    /// The library is invalid, or one of its functions already exists in another library. Nothing is changed
    /// in that case.
    pub fn load(&mut self, library: &Library) -> Result<(), CommandError> {
        let machine = match &mut self.machine {
            Some(machine) => machine,
            none => {
                none.insert(Box::new(Interpreter::for_libraries(LOAD_MEMORY_BYTES_MAX).map_err(|error| {
                    CommandError::new(format!(
                        "ERR Not enough memory to create the Lua interpreter for functions: {error}"
                    ))
                })?))
            }
        };
        machine.set_memory_limit(machine.used_bytes() + LOAD_MEMORY_BYTES_MAX);
        if let Some(version) = self.redis_version {
            machine.set_redis_version(version);
        }
        // Skip the shebang, which Lua cannot parse, but keep its newline so that line numbers stay correct.
        let line_bytes = memchr::memchr(b'\n', &library.code).unwrap_or_default();
        let registrations = machine.load_library(&library.code[line_bytes..]).map_err(CommandError::new)?;
        let functions: Vec<Function> = registrations
            .into_iter()
            .map(|(registration, compiled)| Function {
                name: registration.name,
                description: registration.description,
                flags: registration
                    .flags
                    .iter()
                    .filter_map(|name| ScriptFlags::from_shebang_name(name))
                    .collect(),
                compiled,
            })
            .collect();
        if let Err(error) = self.validate(library, &functions) {
            self.drop_all(functions);
            return Err(error);
        }
        self.unload(&library.name);
        for (position, function) in functions.iter().enumerate() {
            self.positions.insert(function.name.to_ascii_lowercase(), (library.name.clone(), position));
        }
        self.loaded.insert(library.name.clone(), LoadedLibrary { code: library.code.clone(), functions });
        Ok(())
    }

    fn validate(&self, library: &Library, functions: &[Function]) -> Result<(), CommandError> {
        if functions.is_empty() {
            return Err(CommandError::from_static("ERR No functions registered"));
        }
        let mut names = HashSet::new();
        for function in functions {
            let name = &function.name;
            if name.is_empty() || !name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_') {
                return Err(CommandError::from_static(
                    "ERR Function names can only contain letters, numbers, or underscores(_) and must be at least one \
                     character long",
                ));
            }
            if !names.insert(name.to_ascii_lowercase()) {
                return Err(CommandError::from_static("ERR Function already exists in the library"));
            }
            if self.positions.get(&name.to_ascii_lowercase()).is_some_and(|(other, _)| *other != library.name)
            {
                return Err(CommandError::with_quoted_input("ERR Function ", name, " already exists"));
            }
        }
        Ok(())
    }

    fn unload(&mut self, name: &[u8]) {
        if let Some(library) = self.loaded.remove(name) {
            for function in &library.functions {
                self.positions.remove(&function.name.to_ascii_lowercase());
            }
            self.drop_all(library.functions);
        }
    }

    fn drop_all(&mut self, functions: Vec<Function>) {
        if let Some(machine) = &mut self.machine {
            functions.into_iter().for_each(|function| machine.release(function.compiled));
        }
    }
}
