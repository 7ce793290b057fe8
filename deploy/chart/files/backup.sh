set -eu
place="$BACKUPS/$(date -u +%Y-%m-%dT%H%M%SZ)"
mkdir "$place.new"
trap 'rm -rf "$place.new"' EXIT
pycluster backup "$place.new/server" --from "$SERVER"
[ -z "${CLUSTER:-}" ] || pycluster backup "$place.new/cluster" --from "$CLUSTER"
touch "$place.new/.restores-are-recorded"
# Rename last, so that only complete backups have their final name.
mv "$place.new" "$place"
ls -d "$BACKUPS"/*Z | head -n "-$KEEP" | xargs -r rm -r
