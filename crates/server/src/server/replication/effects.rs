//! Replicates side effects that no command requested: expiry and eviction.

use pycluster_resp::slot::key_slot;
use pycluster_store::keyspace::{Effect, Keyspace};

use crate::server::Server;

impl Server {
    /// Enables or disables writing changes to the replication stream.
    pub fn set_stream_enabled(&mut self, keyspace: &mut Keyspace, wanted: bool) {
        // Dispatch the pending changes under the old setting first.
        self.dispatch_changes(keyspace);
        self.update_offset_counting(keyspace, wanted);
        self.stream.set_enabled(wanted);
        self.update_effect_recording(keyspace);
    }

    /// Replicates the keys and fields removed by expiry or eviction since the last call. Must be called
    /// before any later change is replicated.
    #[inline]
    pub fn replicate_effects(&mut self, keyspace: &Keyspace) {
        if self.stream.is_enabled() && keyspace.effects.as_slice().len() > self.stream.effects_replicated {
            self.replicate_new_effects(keyspace.effects.as_slice());
        }
    }

    #[cold]
    fn replicate_new_effects(&mut self, effects: &[Effect]) {
        for effect in &effects[self.stream.effects_replicated..] {
            self.stream.begin_command();
            match effect {
                Effect::Expired { db, key } => {
                    self.stream.add(*db, [self.expiry_delete_command(), key].into_iter());
                }
                Effect::Evicted { db, key } => {
                    self.stream
                        .add(*db, [delete_command(self.config.lazyfree_lazy_eviction), key].into_iter());
                }
                Effect::FieldsExpired { db, key, fields, .. } => {
                    let args: Vec<&[u8]> =
                        [b"HDEL", &**key].into_iter().chain(fields.iter().map(|field| &**field)).collect();
                    self.stream.add(*db, args.into_iter());
                }
                Effect::Missed { .. } | Effect::Created { .. } => {}
            }
            self.stream.end_command();
            if let Effect::Expired { key, .. }
            | Effect::Evicted { key, .. }
            | Effect::FieldsExpired { key, .. } = effect
            {
                self.record_change(|| Some(key_slot(key)));
            }
        }
        self.stream.effects_replicated = effects.len();
    }

    /// Returns the command (DEL or UNLINK) that replicates a key's deletion by some other command.
    pub fn server_delete_command(&self) -> &'static [u8] {
        delete_command(self.config.lazyfree_lazy_server_del)
    }

    /// Returns the command (DEL or UNLINK) that replicates a key's expiry.
    pub fn expiry_delete_command(&self) -> &'static [u8] {
        delete_command(self.config.lazyfree_lazy_expire)
    }
}

/// Returns UNLINK for lazy freeing, and DEL otherwise.
fn delete_command(lazily: bool) -> &'static [u8] {
    if lazily { b"UNLINK" } else { b"DEL" }
}
