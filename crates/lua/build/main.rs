//! Builds the script interpreter: Lua 5.1 from the `lua-src` crate, with the patches in [`edits`].

mod edits;
mod sources;

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use edits::{PATCHES, Patch};
// Only the files of this crate are needed; see `sources`.
use lua_src as _;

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
    println!("cargo:rerun-if-changed=build/sources.rs");
    println!("cargo:rerun-if-env-changed=PYCLUSTER_LUA_SOURCE");
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let (original, edited) = (sources::find(&out_dir), out_dir.join("lua"));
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
