//! Enables the AVX-512 kernels if the compiler supports them. Their intrinsics are stable since Rust 1.89,
//! which is newer than the workspace's minimum version.

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(has_avx512)");
    let is_x86_64 = env::var("CARGO_CFG_TARGET_ARCH").is_ok_and(|arch| arch == "x86_64");
    if is_x86_64 && compiler_version().is_some_and(|version| version >= (1, 89)) {
        println!("cargo::rustc-cfg=has_avx512");
    }
}

/// The major and minor version, from output such as `rustc 1.89.0 (29483883e 2025-08-04)`.
fn compiler_version() -> Option<(u32, u32)> {
    let output = Command::new(env::var_os("RUSTC")?).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let mut numbers = text.split(' ').nth(1)?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
