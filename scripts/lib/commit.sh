# Builds another commit for comparison with this checkout. Source it after venv.sh.
#
#   build_commit REV          builds REV as a user would; sets `commit_root` to its directory and `commit_name` to its short hash
#   build_commit REV PYTHON   the same with this interpreter, in a directory of its own
#
# Each commit gets a git worktree in build/commits/. It is built once and shared by all worktrees of the repository.

build_commit() {
    local commit interpreter="${2:-}" folder
    commit="$(git -C "$root" rev-parse --verify --quiet "$1^{commit}")" || fail "there is no commit $1"
    commit_name="$(git -C "$root" rev-parse --short "$commit")"
    folder="$commit${interpreter:+-other-python}"
    commit_root="$(commit_worktree "$folder")"
    if [[ -z "$commit_root" ]]; then
        commit_root="$root/build/commits/$folder"
        git -C "$root" worktree prune
        git -C "$root" worktree add --quiet --detach "$commit_root" "$commit"
        # Seed the build cache, so that shared dependencies are not compiled again.
        if [[ -d "$root/target/release" ]]; then
            mkdir "$commit_root/target"
            cp -a "$root/target/release" "$commit_root/target/"
        fi
    fi
    [[ -z "$interpreter" || -x "$commit_root/.venv/bin/pip" ]] || "$interpreter" -m venv "$commit_root/.venv" ||
        fail "$commit_name needs $interpreter with its venv module (Debian: apt install python3-venv)"
    # Build with that commit's own scripts. Concurrent callers wait for a single build.
    # They need pipefail to notice a failed build, and must not inherit this checkout's cargo profile.
    env --unset=PYCLUSTER_BUILD --unset=SETUPTOOLS_RUST_CARGO_PROFILE root="$commit_root" \
        bash -c 'set -euo pipefail; source "$root/scripts/lib/venv.sh"; ensure_venv' ||
        fail "$commit_name cannot be built"
    rm -rf "$commit_root/target"
}

# Prints the directory of an existing build worktree with this name, if there is one.
commit_worktree() {
    git -C "$root" worktree list --porcelain | sed -n "s|^worktree \(.*/build/commits/$1\)\$|\1|p" | while read -r folder; do
        [[ ! -d "$folder" ]] || { echo "$folder"; break; }
    done
}
