set -eu
# Kubernetes may run this Job again at any time, and a second restore would bring deleted keys back.
record="$BACKUPS/.restores" attempt="$RELEASE $RESTORE $ATTEMPT"
exec 9>>"$record"
flock 9
is_recorded() { grep -qxF "$attempt $1" "$record"; }
add_record() { echo "$attempt $1" >&9; sync "$record" "$BACKUPS"; }

# Takes a keyspace, its URL and the slots to restore, if any, followed by options for `pycluster restore`.
restore() {
    keyspace=$1 url=$2 slots=$3
    shift 3
    [ -n "$slots" ] && ! is_recorded "$keyspace" || return 0
    # `--lost-slots` restores missing keys but no users, so a user that was removed from the values stays removed.
    pycluster restore "$BACKUPS/$RESTORE/$keyspace" --to "$url" --lost-slots "$slots" "$@"
    [ "$1" = --dry-run ] || add_record "$keyspace"
}
restore_all() {
    restore server "$SERVER" "$SERVER_SLOTS" "$@"
    [ -z "${CLUSTER:-}" ] || restore cluster "$CLUSTER" "$CLUSTER_SLOTS" "$@"
}

if is_recorded all; then
    echo "backup $RESTORE has been restored before; to restore it again, raise backup.restoreAttempt"
    exit
fi
[ -d "$BACKUPS/$RESTORE" ] || { echo "backup $RESTORE not found; available backups:"; ls "$BACKUPS"; exit 1; }
if [ "$ATTEMPT" = 0 ] && [ ! -e "$BACKUPS/$RESTORE/.restores-are-recorded" ]; then
    echo "backup $RESTORE predates chart 0.6.0, so it may have been restored before:"
    echo "set backup.restoreAttempt=1 to restore it, or remove backup.restore"
    exit 1
fi
# Only the retries of the Job that began a restore may continue it, because another Job may run much later.
if ! is_recorded started; then
    restore_all --dry-run
    add_record "job $JOB_UID"
    add_record started
elif ! is_recorded "job $JOB_UID"; then
    echo "an earlier Job has restored only a part of backup $RESTORE:"
    echo "raise backup.restoreAttempt to restore it again, or remove backup.restore"
    exit 1
fi
# A full cache evicts keys during any restore. Without `--yes`, that would fail the Job.
restore_all --yes
add_record all
