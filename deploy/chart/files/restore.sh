set -eu
[ -d "$BACKUPS/$RESTORE" ] || { echo "backup $RESTORE not found; available backups:"; ls "$BACKUPS"; exit 1; }
pycluster restore "$BACKUPS/$RESTORE/server" --to "$SERVER" --missing
[ -z "${CLUSTER:-}" ] || pycluster restore "$BACKUPS/$RESTORE/cluster" --to "$CLUSTER" --missing
