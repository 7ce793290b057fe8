# Cross-compilation for other architectures and for older C libraries than this machine's. Sourced by scripts/build-wheels.
#
# zig is the linker and C compiler, because it can target any glibc version. cargo-zigbuild configures cargo to use it.

# The oldest version that Rust itself supports.
glibc=2.17

# Exports the environment variables for setuptools-rust, PyO3 and cargo.
cross_environment() {
    local processor="$1" libc="$2"
    export CARGO_BUILD_TARGET="$processor-unknown-linux-$libc"
    export CARGO="$root/scripts/lib/zig-cargo"
    export ZIG_GLIBC=""
    [[ "$libc" == musl ]] || ZIG_GLIBC="$glibc"
    # With the stable ABI, PyO3 does not need to query an interpreter.
    export PYO3_NO_PYTHON=1
    ensure_rust_std "$CARGO_BUILD_TARGET"
}

ensure_rust_std() {
    local target="$1" log="$work/rust-$1.log"
    [[ -d "$(rustc --print sysroot)/lib/rustlib/$target/lib" ]] || timeout 300 rustup target add "$target" >"$log" 2>&1 ||
        fail "Rust's standard library for $target is missing, and \`rustup target add $target\` fails: $(tail -n 1 "$log")"
}
