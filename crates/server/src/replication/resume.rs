//! Reads the replication position from a loaded snapshot, for a partial resync after a restart.

use pycluster_resp::parse_i64;
use pycluster_store::rdb::read::Loader;
use pycluster_store::rdb::write::{POSITION_FIELD, ReplicationInfo, is_replication_id};

/// Returns a snapshot's replication position, from pycluster's auxiliary field or else from Redis's `repl-id`
/// and `repl-offset`.
pub fn loaded_position(snapshot: &Loader) -> Option<ReplicationInfo> {
    let text = |name: &[u8]| snapshot.aux_value(name).and_then(|value| std::str::from_utf8(value).ok());
    let number = |name: &[u8]| snapshot.aux_value(name).and_then(parse_i64);
    let db = number(b"repl-stream-db").and_then(|db| usize::try_from(db).ok());
    let followed_id = text(b"repl-id").filter(|id| is_replication_id(id));
    if let Some((position, rest)) = text(POSITION_FIELD.as_bytes()).and_then(ReplicationInfo::parse_position)
    {
        let is_exact = rest.and_then(|rest| rest.split(':').next()) == Some("1");
        return Some(ReplicationInfo { db, is_resumable: followed_id.is_some(), is_exact, ..position });
    }
    let offset = number(b"repl-offset").filter(|offset| *offset >= 0)?;
    Some(ReplicationInfo { db, ..ReplicationInfo::from_id_and_offset(followed_id?.to_owned(), offset) })
}
