set -eu
# Kubernetes may run this Job again at any time, and a second restore would bring deleted keys back.
record="$BACKUPS/.restores"
exec 9>>"$record"
flock 9
is_done() { grep -qxF "$RELEASE $RESTORE $ATTEMPT $1" "$record"; }
set_done() { echo "$RELEASE $RESTORE $ATTEMPT $1" >&9; sync "$record" "$BACKUPS"; }
restore() { is_done "$1" || { pycluster restore "$BACKUPS/$RESTORE/$1" --to "$2" --missing; set_done "$1"; }; }

[ -z "${RESTORED_BY_EARLIER_CHART:-}" ] || set_done all
if is_done all; then
    echo "backup $RESTORE has been restored before; to restore it again, raise backup.restoreAttempt"
    exit
fi
[ -d "$BACKUPS/$RESTORE" ] || { echo "backup $RESTORE not found; available backups:"; ls "$BACKUPS"; exit 1; }
if [ "$ATTEMPT" = 0 ] && [ ! -e "$BACKUPS/$RESTORE/.restores-are-recorded" ]; then
    echo "backup $RESTORE predates chart 0.6.0, so it may have been restored before:"
    echo "set backup.restoreAttempt=1 to restore it, or remove backup.restore"
    exit 1
fi
restore server "$SERVER"
[ -z "${CLUSTER:-}" ] || restore cluster "$CLUSTER"
set_done all
