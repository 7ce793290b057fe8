# Creates the checkout's virtual environment and keeps it up to date. Scripts use it without activating it.
# Set `root` to the top directory of the checkout before sourcing this file.
#
#   ensure_venv           build .venv from the current sources, if necessary
#   ensure_venv loadgen   the same, with the load generator
#   ensure_venv dev       the same, with the load generator and the dependencies of all tests
#   ensure_any_engine     accept an outdated engine; for commands that do not run it
#   ensure_tools EXTRA    install only the Python dependencies of the extra "test" or "dev"; compiles nothing
#
# Set PYCLUSTER_BUILD=quick or unoptimised for a faster development build of the engine: see docs/internals/contributing.md.
#
# A stamp file in .venv records the name, size and mtime of every build input. While it matches, the only overhead at
# startup is listing them. New or changed Python files need no build, and changed Rust files need cargo but not pip.

venv="$root/.venv"
python="$venv/bin/python"
# PyO3 rebuilds whenever its interpreter changes, so cargo, clippy and pip must all use the same one.
export PYO3_PYTHON="$python"
source "$root/scripts/lib/build.sh"

ensure_venv() {
    local extra="${1:-}" state previous
    case "${PYCLUSTER_BUILD:-}" in
        "") ;;
        quick | unoptimised) export SETUPTOOLS_RUST_CARGO_PROFILE="$PYCLUSTER_BUILD" ;;
        *) fail "PYCLUSTER_BUILD must be 'quick', 'unoptimised' or unset, not $PYCLUSTER_BUILD" ;;
    esac
    state="$(build_state)"
    if is_current "$extra" "$state"; then
        return
    fi
    check_tools
    lock_checkout
    if ! is_current "$extra" "$state"; then
        # Keep the parts that the environment already has.
        if [[ -r "$venv/pycluster.stamp" ]]; then
            previous="$(head -n 1 "$venv/pycluster.stamp")"
            ! includes "$previous" "$extra" || extra="$previous"
        fi
        build "$extra" "$state"
    fi
    exec 9<&-
}

ensure_tools() {
    ! has_tools "$1" || return 0
    check_python
    lock_checkout
    has_tools "$1" || build_tools "$1"
    exec 9<&-
}

has_tools() {
    local state
    state="$(packaging_state)"
    is_current "$1" "$state" install.stamp || is_current "$1" "$state" tools.stamp
}

# Only one build runs at a time. Waiters must recheck their stamp. Closing descriptor 9, or exiting, releases the lock.
lock_checkout() {
    exec 9<"$root"
    if ! flock -n 9; then
        echo "pycluster: waiting for a build that is running already; its log is $build_log" >&2
        flock 9
    fi
}

# Querying a running cluster should not wait minutes for a rebuild just because a source file has changed. Build only if the
# CLI cannot be imported, for example because the Python code needs a new dependency.
ensure_any_engine() {
    is_current "" "$(build_state)" ||
        "$python" -c "from pycluster.cli import main; from pycluster.cli.commands import down, logs, restart, status" 2>/dev/null ||
        ensure_venv
}

# Prints the inputs of the extension modules and the environment, one line per file. A non-default build kind comes first.
build_state() {
    [[ -z "${PYCLUSTER_BUILD:-}" ]] || echo "$PYCLUSTER_BUILD build"
    packaging_state
    list_files Cargo.toml Cargo.lock crates \( -name target -o -name fuzz -o -name tests \) -prune -o \
        -type f \( -name '*.rs' -o -name '*.toml' -o -name '*.lock' -o -name '*.lua' \)
}

# Prints the inputs of pip's editable installation and of the import root.
packaging_state() {
    (cd "$root" && echo */__init__.py package/*.py)
    list_files .python-version pyproject.toml setup.py scripts/constraints.txt
}

# Prints the name, size and mtime of the files that `find` selects. BusyBox's `find` has no -printf.
list_files() {
    (cd "$root" && TZ=UTC0 find "$@" -exec stat -c '%n %s %y' {} +) || fail "cannot list the build's inputs in $root"
}

# Succeeds if an environment with the extra $1 has everything that the extra $2 provides.
includes() {
    [[ "$1" == dev || "$1" == "$2" || -z "$2" ]]
}

# A stamp holds the extra ("dev", "test", "loadgen" or empty), followed by a state. pycluster.stamp is for a complete build,
# install.stamp for pip's installation of the project, and tools.stamp for the dependencies without the project.
is_current() {
    local extra="$1" state="$2" stamp="$venv/${3:-pycluster.stamp}" content
    [[ -x "$python" && -r "$stamp" ]] || return 1
    content="$(<"$stamp")"
    [[ "${content#*$'\n'}" == "$state" ]] && includes "${content%%$'\n'*}" "$extra"
}
