//! Reads the replication position from a loaded snapshot, for a partial resync after a restart.

use crate::rdb::read::Loader;
use crate::rdb::write::{PLACE_FIELD, ReplicationInfo, is_history_id};
use crate::resp::parse_i64;

/// Returns a snapshot's replication position, from pycluster's auxiliary field or else from Redis's `repl-id`
/// and `repl-offset`.
pub fn place_of(image: &Loader) -> Option<ReplicationInfo> {
    let text = |name: &[u8]| image.aux_value(name).and_then(|value| std::str::from_utf8(value).ok());
    let number = |name: &[u8]| image.aux_value(name).and_then(parse_i64);
    let db = number(b"repl-stream-db").and_then(|db| usize::try_from(db).ok());
    let followed_id = text(b"repl-id").filter(|id| is_history_id(id));
    if let Some((place, _)) = text(PLACE_FIELD.as_bytes()).and_then(ReplicationInfo::read_place) {
        return Some(ReplicationInfo { db, is_followed: followed_id.is_some(), ..place });
    }
    let offset = number(b"repl-offset").filter(|offset| *offset >= 0)?;
    Some(ReplicationInfo { db, ..ReplicationInfo::of_history(followed_id?.to_owned(), offset) })
}
