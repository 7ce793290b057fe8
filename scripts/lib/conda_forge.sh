# Installs test tools from conda-forge that Debian lacks or ships only in an older version.
# Set `root` to the top directory of the checkout before sourcing this file.

# Installs all programs that the second tier uses.
ensure_test_programs() {
    ensure_redis_88
    ensure_postgres
    ensure_helm
    ensure_compose
    ensure_actionlint
    ensure_redisvl
}

# For tests that compare with Redis 8.8. Set PYCLUSTER_REDIS_88 to use an existing installation.
ensure_redis_88() {
    [[ -n "${PYCLUSTER_REDIS_88:-}" ]] || ensure_from_conda_forge redis-8.8 redis-server redis-server=8.8
}

# For the tests of `pycluster follow`. Set PYCLUSTER_POSTGRES to the directory of another PostgreSQL's programs.
ensure_postgres() {
    [[ -n "${PYCLUSTER_POSTGRES:-}" ]] || ensure_from_conda_forge postgresql postgres postgresql=18
}

# For the tests of the Helm chart in deploy/chart.
ensure_helm() {
    command -v helm >/dev/null || ensure_from_conda_forge helm helm kubernetes-helm
}

# For the validation of deploy/compose.
ensure_compose() {
    ensure_from_conda_forge compose docker-compose docker-compose
}

# For the validation of the GitHub workflows.
ensure_actionlint() {
    ensure_from_conda_forge actionlint actionlint actionlint
}

# The environment of tests/packages/search. redisvl does not install on Python 3.15.
ensure_search_python() {
    ensure_from_conda_forge search-packages python python=3.14 pip
}

# For tests/packages/test_redisvl.py. scripts/tools/search-packages adds the larger packages to the same environment.
ensure_redisvl() {
    local home="$root/build/search-packages" wanted
    ensure_search_python
    [[ -x "$home/bin/python" ]] || return 0
    wanted="$(grep '^redisvl' "$root/tests/packages/search/requirements.txt")"
    ! cmp --silent "$home/redisvl.txt" <<<"$wanted" || return 0
    if timeout --kill-after=5 300 "$home/bin/python" -m pip install --requirement /dev/stdin <<<"$wanted" >"$home.log" 2>&1; then
        echo "$wanted" >"$home/redisvl.txt"
    else
        echo "pycluster: the installation failed, see $home.log; tests that need redisvl are skipped" >&2
    fi
}

# Installs packages into a directory under build/ unless the program is already there. On failure, tests that need it are skipped.
ensure_from_conda_forge() {
    local folder="$1" program="$2" at="$root/build/$1" log="$root/build/$1.log" new
    shift 2
    [[ ! -x "$at/bin/$program" ]] || return 0
    if ! command -v micromamba >/dev/null; then
        echo "pycluster: cannot install $program because micromamba is missing; tests that need it are skipped" >&2
        return 0
    fi
    echo "pycluster: installing $* into build/, for tests that need it" >&2
    rm -rf "$at"
    mkdir -p "$root/build"
    # Install into a new directory and link to it, because this run may be interrupted or race with another one. The directory
    # cannot be renamed, because programs contain its path.
    new="$(mktemp -d "$at.XXXXXX")"
    chmod 755 "$new"
    timeout --kill-after=5 90 micromamba create --yes --quiet --prefix "$new" --override-channels \
        --channel conda-forge "$@" >"$log" 2>&1 </dev/null && ln -sT "${new##*/}" "$at" 2>/dev/null || rm -rf "$new"
    [[ -x "$at/bin/$program" ]] || echo "pycluster: the installation failed, see $log; tests that need $folder are skipped" >&2
}
