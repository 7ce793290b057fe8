//! Obtains the Lua 5.1 sources from the `lua-src` crate, which does not expose their path.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// A package that depends only on `lua-src`. A query about this workspace would also need its dev-dependencies,
/// which a build does not download.
const MANIFEST: &str = r#"
[package]
name = "lua-sources"
version = "0.0.0"
edition = "2024"

[lib]
path = "lib.rs"

[dependencies]
lua-src = "*"

[workspace]
"#;

/// Returns the directory of the Lua 5.1.5 sources: `PYCLUSTER_LUA_SOURCE` if set, or else a copy in `out_dir`.
pub(crate) fn find(out_dir: &Path) -> PathBuf {
    let dir = env::var_os("PYCLUSTER_LUA_SOURCE").map_or_else(|| vendor(out_dir), PathBuf::from);
    assert!(
        dir.join("lvm.c").exists(),
        "the Lua 5.1.5 sources are not in {}: set PYCLUSTER_LUA_SOURCE to their directory",
        dir.display()
    );
    dir
}

/// Unpacks the locked version of `lua-src` with `cargo vendor`. That needs no network, because the crate is a
/// build dependency, so cargo has already downloaded it.
fn vendor(out_dir: &Path) -> PathBuf {
    let package = out_dir.join("lua-sources");
    fs::create_dir_all(&package).expect("OUT_DIR should be writable");
    fs::write(package.join("Cargo.toml"), MANIFEST).expect("OUT_DIR should be writable");
    // A build script runs in its crate's directory.
    fs::copy("../../Cargo.lock", package.join("Cargo.lock")).expect("the workspace should have a lock file");
    let output = Command::new(env::var_os("CARGO").expect("cargo sets CARGO"))
        .args(["vendor", "--offline", "--respect-source-config", "--manifest-path"])
        .args([package.join("Cargo.toml"), package.join("vendor")])
        .output()
        .expect("cargo should be executable");
    assert!(
        output.status.success(),
        "`cargo vendor` failed, so set PYCLUSTER_LUA_SOURCE to the directory of the Lua 5.1.5 sources: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    package.join("vendor/lua-src/lua-5.1.5")
}
