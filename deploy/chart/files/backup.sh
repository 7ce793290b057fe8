set -eu
place="$BACKUPS/$(date -u +%Y-%m-%dT%H%M%SZ)"
mkdir "$place.new"
trap 'rm -rf "$place.new"' EXIT
pycluster backup "$place.new/server" --from "$SERVER"
[ -z "${CLUSTER:-}" ] || pycluster backup "$place.new/cluster" --from "$CLUSTER"
touch "$place.new/.restores-are-recorded"
echo "$RELEASE" >"$place.new/.release"
# Rename last, so that only complete backups have their final name.
mv "$place.new" "$place"
# Releases can share a volume. Before chart 0.8.0, a backup did not record its release.
for each in "$BACKUPS"/*Z; do
    owner=$CLAIM_OWNER
    [ ! -e "$each/.release" ] || owner=$(cat "$each/.release") || continue
    [ "$owner" != "$RELEASE" ] || echo "$each"
done | head -n "-$KEEP" | xargs -r rm -r
