//! HDEL.

use pycluster_config::EventClass;
use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};

use super::edit::HashEdit;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::edit_outcome::finish_edit;

/// HDEL key field [field ...]
fn hdel(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    let skips_expired = call.is_replicated && call.args.iter_from(2).any(|name| hash.has_expired_field(name));
    let mut removed = Vec::new();
    let mut removed_count = 0;
    for name in call.args.iter_from(2) {
        if hash.remove(name) {
            removed_count += 1;
            if skips_expired {
                removed.push(name);
            }
        }
    }
    if removed_count > 0 {
        let edited = hash.finish();
        call.record_change(EventClass::HASH, "hdel", &key);
        if skips_expired {
            call.replicate_fields(&[b"HDEL", key.bytes], &removed);
        }
        finish_edit(call, &key, edited);
    }
    call.reply.integer(removed_count);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("hdel", -3, Group::Hash, hdel)
    .flags(Flags::WRITE.union(Flags::FAST))
    .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))])
    .usage("key field [field ...]")
    .with_docs("2.0.0", "Delete hash fields; removing the last field deletes the key.")];
