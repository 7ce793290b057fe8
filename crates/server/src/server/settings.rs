//! Changes settings at runtime and applies them to the subsystems.

use pycluster_config::{ConfigError, Consistency, EventClass};
use pycluster_memory::use_huge_pages;
use pycluster_store::keyspace::{ExpiryMode, Keyspace};

use super::Server;
use crate::limits::compression;
use crate::limits::memory::record_limit_change;

/// The name prefix of the TLS settings.
const TLS_PREFIX: &[u8] = b"tls-";

/// The `K` and `E` flags, which select the keyspace and keyevent channels.
const NOTIFY_CHANNEL_FLAGS: EventClass = EventClass::KEYSPACE.union(EventClass::KEYEVENT);

impl Server {
    /// Changes settings atomically. Changing any TLS setting reloads all certificates, which is how they are
    /// rotated.
    ///
    /// # Errors
    /// The first setting that can't be changed. Nothing is changed in that case.
    pub fn change_settings<T: AsRef<[u8]>>(
        &mut self,
        changes: impl IntoIterator<Item = (T, T)>,
    ) -> Result<(), ConfigError> {
        let changes: Vec<(T, T)> = changes.into_iter().collect();
        let is_tls_setting = |name: &T| {
            name.as_ref().get(..TLS_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(TLS_PREFIX))
        };
        let is_tls_changed = changes.iter().any(|(name, _)| is_tls_setting(name));
        let previous = is_tls_changed.then(|| self.config.clone());
        self.config.set_all(changes)?;
        if let Some(previous) = previous {
            self.tls.reload(&self.config.tls).map_err(|reason| {
                self.config = previous;
                let reason = format!("Unable to update TLS configuration. {reason}");
                ConfigError::Invalid { name: "tls-cert-file", reason: reason.into() }
            })?;
        }
        Ok(())
    }

    /// Propagates the settings to the subsystems that keep their own copy.
    pub fn apply_settings(&mut self, keyspace: &mut Keyspace) {
        self.config.configure_access_clock(&mut keyspace.access_clock);
        keyspace.set_protected_patterns(&self.config.eviction_protect);
        use_huge_pages(self.config.huge_pages);
        compression::apply_setting(keyspace, self);
        record_limit_change(keyspace, self);
        let wanted = self.config.notify_keyspace_events;
        let is_published = wanted.intersects(NOTIFY_CHANNEL_FLAGS);
        self.changes.set_published_classes(if is_published {
            wanted - NOTIFY_CHANNEL_FLAGS
        } else {
            EventClass::empty()
        });
        self.update_effect_recording(keyspace);
        self.update_command_recording();
        self.scripting.functions.redis_version = Some(self.config.redis_version);
        self.access.apply_requirepass(&mut self.clients, &self.config.requirepass);
        self.apply_protected_mode();
        let limit_bytes = self.config.maxmemory_clients.limit_bytes(self.config.configured_maxmemory);
        self.memory.clients.set_limit(&mut self.clients, limit_bytes);
        self.monitoring.stats.clients_evicted += self.memory.clients.evict(&mut self.clients);
        self.peers.set_queue_limit(self.config.cluster_link_sendbuf_limit);
        // Expiry is disabled while a file is loading. The mode is set again when loading ends.
        if keyspace.expiry_mode != ExpiryMode::Ignore {
            keyspace.expiry_mode = self.expiry_mode();
        }
        if self.config.replication.consistency == Consistency::Acknowledged {
            self.replication.keeps_stream = true;
            self.create_backlog(keyspace);
        }
        self.apply_consistency_setting();
        self.persistence.aof.replies_await_write = self.config.replication.is_replicated_by_default;
    }
}
