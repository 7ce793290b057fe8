# As PID 1, the shell ignores SIGTERM unless it has a trap. It runs a trap only between commands or in `wait`.
child=
trap '[ -z "$child" ] || { kill "$child"; wait; }; exit 143' TERM
pycluster() {
    env pycluster "$@" &
    child=$!
    wait "$child" || return
    child=
}
