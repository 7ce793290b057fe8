# Profile-guided optimisation (PGO) of the engine. Sourced by scripts/build-wheels.
#
# zig-cargo builds the engine's crates through the compiler wrapper in ENGINE_RUSTC_WRAPPER, which adds the flags.

# Value profiling does not work with the continuous mode that `collect_profile` uses.
pgo_flags=-Cllvm-args=-disable-vp

# Sets `profdata` to the llvm-profdata that matches the compiler's LLVM version, and installs it if necessary.
ensure_profdata() {
    local log="$work/llvm-tools.log"
    profdata="$(rustc --print target-libdir)/../bin/llvm-profdata"
    [[ -x "$profdata" ]] || timeout 300 rustup component add llvm-tools >"$log" 2>&1 ||
        fail "--pgo needs llvm-profdata, and \`rustup component add llvm-tools\` fails: $(tail -n 1 "$log")"
}

# Writes a compiler wrapper to $1 that appends the remaining arguments, and selects it. Cargo keeps the results of each
# wrapper apart. The libraries that the training workload does not cover are left out, or they would be optimised for size.
select_rustc_flags() {
    export ENGINE_RUSTC_WRAPPER="$1"
    shift
    cat >"$ENGINE_RUSTC_WRAPPER" <<EOF
#!/usr/bin/env bash
case "\${CARGO_CRATE_NAME:-}" in
    pycluster_json | pycluster_search | pycluster_sketch | pycluster_vector) exec "\$@" ;;
    pycluster_*) exec "\$@" ${*@Q} ;;
    *) exec "\$@" ;;
esac
EOF
    chmod +x "$ENGINE_RUSTC_WRAPPER"
}

# Builds an instrumented wheel, runs the training workload, and selects the profile for the next `compile_wheel`.
collect_profile() {
    local processor="$1" log="$2" directory="$work/pgo"
    rm -rf "$directory"
    mkdir -p "$directory"
    # zig cannot link the profiler's runtime. This build runs only on this machine, so the system's linker will do.
    select_rustc_flags "$directory/rustc-generate" \
        -Cprofile-generate -Cllvm-args=-runtime-counter-relocation -Clinker=cc "$pgo_flags"
    compile_wheel "$processor" "$log"
    # In continuous mode (%c), the counters are mapped to the file. Forked nodes exit without running exit handlers, so
    # their counts would otherwise be lost.
    {
        python -m venv "$directory/venv" &&
            "$directory/venv/bin/python" -m pip install --disable-pip-version-check --constraint "$constraints" "$work/made"/*.whl &&
            LLVM_PROFILE_FILE="$directory/%m%c.profraw" "$directory/venv/bin/python" "$root/scripts/lib/train_engine.py" &&
            "$profdata" merge --output "$directory/engine.profdata" "$directory"/*.profraw
    } >>"$log" 2>&1 || fail "the PGO training run failed: $(tail -n 1 "$log") (full output in $log)"
    select_rustc_flags "$directory/rustc-use" "-Cprofile-use=$directory/engine.profdata" "$pgo_flags"
}
