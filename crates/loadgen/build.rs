//! Marks a build dependency as used, although only its features are needed; see `Cargo.toml`.

#[cfg(feature = "python")]
use proc_macro2 as _;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
