//! Function libraries in source form, which is how they are replicated, saved and exported.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use pycluster_resp::split_args;

/// A library as it was originally loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Library {
    pub name: Vec<u8>,
    pub engine: String,
    /// The full source, including the shebang line that names the engine and the library.
    pub code: Vec<u8>,
}

/// The reason a library's source is invalid, worded as in Redis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LibraryError(pub Cow<'static, str>);

impl LibraryError {
    const fn from_static(text: &'static str) -> Self {
        Self(Cow::Borrowed(text))
    }
}

impl Library {
    /// Parses the shebang line, such as `#!lua name=mylib`. Its arguments may be quoted.
    ///
    /// # Errors
    /// The line does not specify a valid engine and library name.
    pub fn parse(code: &[u8]) -> Result<Self, LibraryError> {
        let rest =
            code.strip_prefix(b"#!").ok_or(LibraryError::from_static("ERR Missing library metadata"))?;
        let end =
            memchr::memchr(b'\n', rest).ok_or(LibraryError::from_static("ERR Invalid library metadata"))?;
        let args =
            split_args(&rest[..end]).ok_or(LibraryError::from_static("ERR Invalid library metadata"))?;
        let mut args = args.iter();
        let engine = String::from_utf8_lossy(args.next().map_or(b"", |arg| arg)).into_owned();
        let mut names = args.map(|arg| match arg.split_at_checked(b"name=".len()) {
            Some((key, name)) if key.eq_ignore_ascii_case(b"name=") => Ok(name),
            _ => {
                let arg = String::from_utf8_lossy(arg);
                Err(LibraryError(format!("ERR Invalid metadata value given: {arg}").into()))
            }
        });
        let name = names.next().ok_or(LibraryError::from_static("ERR Library name was not given"))??;
        if names.next().transpose()?.is_some() {
            return Err(LibraryError::from_static(
                "ERR Invalid metadata value, name argument was given multiple times",
            ));
        }
        let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
        if name.is_empty() || !name.iter().all(is_name) {
            return Err(LibraryError::from_static(
                "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one \
                 character long",
            ));
        }
        Ok(Self { name: name.to_vec(), engine, code: code.to_vec() })
    }
}

/// All libraries, by name.
#[derive(Clone, Debug, Default)]
pub struct Libraries {
    by_name: BTreeMap<Vec<u8>, Library>,
    code_bytes: usize,
    version: u64,
    /// The previous version and the name of the changed library, if the last change concerned only one.
    last_change: Option<(u64, Vec<u8>)>,
}

/// The source of version numbers, which are unique across all `Libraries` instances.
static NEXT_VERSION: AtomicU64 = AtomicU64::new(1);

impl Libraries {
    /// Builds the libraries of a snapshot. Invalid ones are skipped, and their number is returned too.
    pub fn from_sources(codes: Vec<Vec<u8>>) -> (Self, u64) {
        let count = codes.len();
        let libraries = codes.iter().filter_map(|code| Library::parse(code).ok());
        let read: BTreeMap<_, _> = libraries.map(|library| (library.name.clone(), library)).collect();
        let skipped = count.saturating_sub(read.len()) as u64;
        let code_bytes = read.values().map(|library| library.code.len()).sum();
        (Self { by_name: read, code_bytes, version: next_version(), last_change: None }, skipped)
    }

    /// Returns a version number that changes with every modification.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the name of the only library that can differ from `version`, if that is the previous version.
    pub fn only_change_since(&self, version: u64) -> Option<&[u8]> {
        self.last_change.as_ref().filter(|(previous, _)| *previous == version).map(|(_, name)| &name[..])
    }

    /// Looks up a library by name.
    pub fn get(&self, name: &[u8]) -> Option<&Library> {
        self.by_name.get(name)
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Returns the total size of the libraries' source, in bytes.
    pub fn code_bytes(&self) -> usize {
        self.code_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Iterates over the libraries in name order.
    pub fn iter(&self) -> impl Iterator<Item = &Library> {
        self.by_name.values()
    }

    /// Returns whether a library with this name exists.
    pub fn contains(&self, name: &[u8]) -> bool {
        self.by_name.contains_key(name)
    }

    /// Adds a library, replacing any library of the same name.
    pub fn insert(&mut self, library: Library) {
        self.remove(&library.name);
        self.code_bytes += library.code.len();
        self.by_name.insert(library.name.clone(), library);
    }

    /// Removes a library. Returns whether it existed.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        self.last_change = Some((std::mem::replace(&mut self.version, next_version()), name.to_vec()));
        self.by_name.remove(name).inspect(|removed| self.code_bytes -= removed.code.len()).is_some()
    }

    /// Removes all libraries.
    pub fn clear(&mut self) {
        *self = Self { version: next_version(), ..Self::default() };
    }
}

fn next_version() -> u64 {
    NEXT_VERSION.fetch_add(1, Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shebang_line_names_the_engine_and_library() {
        let code = b"#!lua name=my_lib1\nserver.register_function('f', f)";
        let library = Library::parse(code).unwrap();
        assert_eq!(
            (&library.name[..], &library.engine[..], &library.code[..]),
            (&b"my_lib1"[..], "lua", &code[..])
        );
        for (code, reason) in [
            ("return 1\n", "ERR Missing library metadata"),
            ("#!lua name=a", "ERR Invalid library metadata"),
            ("#!\n", "ERR Library name was not given"),
            ("#!lua\n", "ERR Library name was not given"),
            ("#!lua name=\"a\n", "ERR Invalid library metadata"),
            ("#!lua what\n", "ERR Invalid metadata value given: what"),
            ("#!lua name=a name=b\n", "ERR Invalid metadata value, name argument was given multiple times"),
        ] {
            assert_eq!(Library::parse(code.as_bytes()), Err(LibraryError::from_static(reason)), "{code}");
        }
        assert!(Library::parse(b"#!lua name=a-b\n").is_err());
        for code in ["#!lua name='a'\n", "#!lua \"NAME=a\"\n", "#! lua  name=a \r\n"] {
            assert_eq!(Library::parse(code.as_bytes()).unwrap().name, b"a", "{code}");
        }
    }
}
