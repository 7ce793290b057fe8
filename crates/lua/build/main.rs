//! Builds the script interpreter: Lua 5.1 from the `lua-src` crate, with the patches in [`edits`].

mod edits;

use std::env;
use std::fs;
use std::panic;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use edits::{PATCHES, Patch};

/// The Lua source files that scripts need. The libraries for files, processes and modules are deliberately
/// left out.
const SOURCES: [&str; 24] = [
    "lapi", "lauxlib", "lbaselib", "lcode", "ldebug", "ldo", "ldump", "lfunc", "lgc", "llex", "lmathlib",
    "lmem", "lobject", "lopcodes", "lparser", "lstate", "lstring", "lstrlib", "ltable", "ltablib", "ltm",
    "lundump", "lvm", "lzio",
];

fn main() {
    // Watch the files instead of their directory, whose mtime changes whenever the sources are unpacked.
    println!("cargo:rerun-if-changed=build/main.rs");
    println!("cargo:rerun-if-changed=build/edits.rs");
    println!("cargo:rerun-if-env-changed=PYCLUSTER_LUA_SOURCE");
    let original = source_dir();
    let edited = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR")).join("lua");
    fs::create_dir_all(&edited).expect("OUT_DIR should be writable");
    for entry in fs::read_dir(&original).expect("the Lua sources should be readable") {
        let path = entry.expect("the Lua sources should be readable").path();
        let name =
            path.file_name().expect("a directory entry has a file name").to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).expect("the Lua sources should be readable UTF-8 text");
        fs::write(edited.join(&name), apply_patches(&name, text)).expect("OUT_DIR should be writable");
    }
    compile(&edited);
}

/// Applies the patches for one file. Panics if a patch does not match exactly as often as expected, because a
/// silently skipped patch could leave a vulnerability.
fn apply_patches(file: &str, mut text: String) -> String {
    for Patch { old, new, occurrences: times, .. } in PATCHES.iter().filter(|edit| edit.file == file) {
        let found = text.matches(old).count();
        assert_eq!(found, *times, "Lua's {file} does not match a patch in build/edits.rs: {old}");
        text = text.replace(old, new);
    }
    text
}

fn compile(dir: &Path) {
    let files = SOURCES.iter().map(|name| dir.join(name).with_extension("c"));
    cc::Build::new()
        .files(files)
        .include(dir)
        .warnings(false)
        // Optimize in debug builds too, so that scripts in tests run as fast as in production.
        .opt_level(3)
        // Raise errors with `_longjmp`, which does not save the signal mask and is ten times faster.
        .define("LUA_USE_ULONGJMP", None)
        // A panic in a Rust callback may unwind through Lua's C frames.
        .flag_if_supported("-fexceptions")
        .flag_if_supported("-fno-common")
        .compile("pycluster_lua");
}

/// Returns the directory that holds the Lua 5.1 sources of the `lua-src` crate.
///
/// The crate does not expose the path. However, it panics on an unknown target, and the panic location
/// reveals the path. (`cargo metadata` reports it too, but requires dev-dependencies that `pip install` has
/// not fetched.)
fn source_dir() -> PathBuf {
    let dir = env::var_os("PYCLUSTER_LUA_SOURCE").map_or_else(
        || {
            let file = panic_location_file(|| {
                lua_src::Build::new().target("unknown").build(lua_src::Lua51);
            });
            Path::new(&file)
                .parent()
                .and_then(Path::parent)
                .map(|dir| dir.join("lua-5.1.5"))
                .unwrap_or_default()
        },
        PathBuf::from,
    );
    assert!(
        dir.join("lvm.c").exists(),
        "the Lua 5.1.5 sources are not in {}: set PYCLUSTER_LUA_SOURCE to their directory",
        dir.display()
    );
    dir
}

/// Runs `action` and returns the path of the source file in which it panics.
fn panic_location_file(action: impl FnOnce() + panic::UnwindSafe) -> String {
    let file = Arc::new(Mutex::new(String::new()));
    let found = Arc::clone(&file);
    let previous_hook = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if let (Some(location), Ok(mut found)) = (info.location(), found.lock()) {
            location.file().clone_into(&mut found);
        }
    }));
    let panicked = panic::catch_unwind(action).is_err();
    panic::set_hook(previous_hook);
    assert!(panicked, "lua-src no longer panics on an unknown target: set PYCLUSTER_LUA_SOURCE instead");
    let file = file.lock().expect("the mutex should not be poisoned");
    file.clone()
}
