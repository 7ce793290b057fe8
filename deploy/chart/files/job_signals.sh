# As PID 1, the shell ignores SIGTERM unless it has a trap. It runs a trap only between commands or in `wait`.
# `kill` fails if no command has started, or if the last one has already exited.
trap 'kill "${!:-}" 2>/dev/null || true; wait; exit 143' TERM
pycluster() {
    env pycluster "$@" &
    wait "$!"
}
