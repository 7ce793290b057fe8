# Builds .venv: checks the required tools, shows progress and explains failures. Sourced by venv.sh, which decides when to build.

build_log="$root/build/install.log"
constraints="$root/scripts/constraints.txt"

fail() {
    echo "pycluster: $*" >&2
    exit 2
}

# Sets `base_python` to the interpreter from which environments are created.
check_python() {
    local version candidate
    version="$(<"$root/.python-version")"
    # uv installs into ~/.local/bin, which may not be on PATH.
    for candidate in "python$version" python3 python "${HOME:-/root}/.local/bin/python$version"; do
        base_python="$(supported_python "$candidate")" || continue
        "$base_python" -c 'import ensurepip, venv' 2>/dev/null ||
            fail "$base_python has no venv module: install it (Debian and Ubuntu: apt install python$version-venv)"
        return
    done
    fail "Python $version or later is needed: install it, for example with \`uv python install $version\` (https://docs.astral.sh/uv)"
}

# Prints the path of an interpreter, or fails if it is missing or too old. The version of a pyenv shim depends on the directory.
supported_python() (
    cd "$root"
    "$1" -c 'import os, sys
print(os.path.realpath(sys.executable))
sys.exit(sys.version_info < tuple(map(int, sys.argv[1].split("."))))' "$(<.python-version)" 2>/dev/null
)

check_tools() {
    check_python
    local rust="${CARGO_HOME:-${HOME:-/root}/.cargo}/bin"
    command -v cargo >/dev/null || export PATH="$PATH:$rust"
    command -v cargo >/dev/null && command -v rustc >/dev/null ||
        fail "$(missing_rust "$rust")"
    check_rust_version
    command -v cc >/dev/null || fail "a C compiler is missing: install it (Debian: apt install gcc libc6-dev)"
}

# Prints why Rust was not found. It may be installed in a home directory that the current user cannot access.
missing_rust() {
    if [[ -e "${1%/.cargo/bin}" && ! -x "${1%/.cargo/bin}" ]]; then
        echo "no Rust toolchain is on PATH, and ${1%/.cargo/bin} is not accessible to $(id -un)"
    else
        echo "a Rust toolchain is missing: install it from https://rustup.rs"
    fi
}

# Check the minimum Rust version from Cargo.toml up front. cargo would report it only after minutes of other work.
check_rust_version() {
    local needed present
    [[ "$(<"$root/Cargo.toml")" =~ rust-version\ =\ \"([0-9]+)\.([0-9]+) ]] || fail "Cargo.toml does not specify rust-version"
    needed=("${BASH_REMATCH[@]:1}")
    [[ "$(rustc --version 2>&1)" =~ ^rustc\ ([0-9]+)\.([0-9]+) ]] ||
        fail "rustc does not run: $(rustc --version 2>&1 | head -n 1)"
    present=("${BASH_REMATCH[@]:1}")
    ((present[0] > needed[0] || (present[0] == needed[0] && present[1] >= needed[1]))) ||
        fail "Rust ${needed[0]}.${needed[1]} or later is needed, and this is ${present[0]}.${present[1]}: run rustup update"
}

build() {
    local extra="$1" state="$2" started=$SECONDS
    local -A parts=([dev]="test dependencies" [loadgen]="the load generator")
    # Invalidate the stamp until the build finishes, but keep the extra that the environment was built with.
    [[ ! -e "$venv/pycluster.stamp" ]] || echo "$extra" >"$venv/pycluster.stamp"
    echo "pycluster: building${extra:+ (with ${parts[$extra]})}; the first build takes several minutes" >&2
    logged install "$extra"
    printf '%s\n%s\n' "$extra" "$state" >"$venv/pycluster.stamp"
    echo "pycluster: built in $((SECONDS - started)) s" >&2
}

build_tools() {
    local state
    state="$(packaging_state)"
    echo "pycluster: installing the test dependencies" >&2
    logged install_tools "$1"
    printf '%s\n%s\n' "$1" "$state" >"$venv/tools.stamp"
}

# Runs a build step, with its output in the log and its progress on standard error. Exits if the step fails.
logged() {
    mkdir -p "$root/build"
    echo "pycluster: the build's log is $build_log" >&2
    [[ ! -x "$python" ]] || supported_python "$python" >/dev/null ||
        echo "pycluster: .venv has an older Python and is replaced; install your own packages into it again" >&2
    trap interrupted INT
    if ! (cd "$root" && "$@") 2>&1 9<&- | tee "$build_log" | show_steps >&2; then
        explain_failure >&2
    fi
    trap - INT
}

interrupted() {
    [[ ! -t 2 ]] || echo >&2  # terminate the progress line
    echo "pycluster: the build was interrupted; the next build will resume it" >&2
    exit 130
}

# Replaces an environment that is broken or has an older Python. The packages of that Python stay, because a cluster that
# awaits its rolling restart may still be using them.
make_venv() {
    if ! { supported_python "$python" && "$python" -m pip --version; }; then
        local version
        version="$("$base_python" -c 'import sysconfig; print(sysconfig.get_python_version())')"
        rm -rf "${venv:?}/bin" "$venv/lib/python$version" "$venv"/*.stamp
        "$base_python" -m venv "$venv" || return
    fi
    "$python" scripts/lib/import_root.py
}

install() {
    local extra="$1" pip_extra="" state
    local -x PYCLUSTER_SKIP_LOADGEN=""
    [[ "$extra" != dev ]] || pip_extra=dev
    # Remove any previous load generator, so that an outdated one is never used.
    [[ -n "$extra" ]] || { PYCLUSTER_SKIP_LOADGEN=1 && rm -f bench/_loadgen.*.so; }
    state="$(packaging_state)"
    if is_current "$pip_extra" "$state" install.stamp; then
        # The step of pip's installation that runs cargo. It uses the same arguments, and therefore the same build cache.
        "$python" setup.py build_rust --inplace
        return
    fi
    rm -f "$venv/install.stamp"
    # Without build isolation, cargo always sees the same interpreter and can reuse its build cache.
    # redis-py is for the examples in README.md. With -v, pip streams cargo's output.
    make_venv &&
        "$python" -m pip install --constraint "$constraints" setuptools setuptools-rust redis &&
        "$python" -m pip install --constraint "$constraints" -v --no-build-isolation --editable ".${pip_extra:+[$pip_extra]}" &&
        printf '%s\n%s\n' "$pip_extra" "$state" >"$venv/install.stamp"
}

# The tests import few of these modules, so compiling them all to bytecode would waste time.
install_tools() {
    make_venv &&
        "$python" scripts/lib/requirements.py "$1" >build/requirements.txt &&
        "$python" -m pip install --constraint "$constraints" --no-compile --requirement build/requirements.txt
}

# Prints the build's latest step and its estimated share of the whole. On a terminal, it updates a single line every second.
# Otherwise it prints the first step, and then a line every 15 seconds.
show_steps() {
    # The percentage of a first build's time that has passed when cargo starts these crates.
    local -A milestones=(
        [libc]=8 [ring]=12 [pycluster-json]=20 [pycluster-store]=26 [pycluster-tls]=38 [pycluster-server]=43
        [pycluster-commands]=50 [pycluster-engine]=57 [pycluster-accelerator]=96
    )
    local line step="" share="" percent=0 began=$SECONDS next_s=0 status progress
    while true; do
        status=0
        IFS= read -r -t 1 line || status=$?
        if ((status > 128)); then
            line=""  # no output for one second
        elif ((status)); then
            break
        fi
        if [[ "$line" =~ ^\ *(Collecting|Compiling)\ ([A-Za-z0-9_.-]+) ]]; then
            step="${BASH_REMATCH[1],,} ${BASH_REMATCH[2]}"
            if ((${milestones[${BASH_REMATCH[2]}]:-0} > percent)); then
                percent="${milestones[${BASH_REMATCH[2]}]}"
                share="about $percent %, "
            fi
        fi
        [[ -n "$step" ]] || continue
        progress="pycluster: $((SECONDS - began)) s, $share$step"
        if [[ -t 1 ]]; then
            printf '\r\e[K%s' "$progress"
        elif ((SECONDS >= next_s)); then
            echo "$progress"
            next_s=$((SECONDS + 15))
        fi
    done
    [[ ! -t 1 || -z "$step" ]] || printf '\r\e[K'
}

# Prints the first real error in the log, with the compiler's explanation that follows it. The end of the log is not useful,
# because it only holds pip's report of the failed subprocess.
explain_failure() {
    local errors reason line
    errors="$(grep -E '^ *(error(\[E[0-9]+\])?|ERROR): ' "$build_log" |
        grep -vE 'subprocess-exited-with-error|could not compile|`cargo |Failed (to build|building)|Could not build' || true)"
    reason="$(head -n 1 <<<"${errors:-$(tail -n 1 "$build_log")}")"
    grep -F -m 1 -A 30 -e "$reason" "$build_log" | while IFS= read -r line && [[ "$line" == *[![:space:]]* ]]; do
        echo "$line"
    done || true
    reason="$(sed -E 's/^ *((error|ERROR): )?//; s/ \(from versions: .*//' <<<"$reason")"
    fail "the build failed: $reason (all of its output is in $build_log)"
}
