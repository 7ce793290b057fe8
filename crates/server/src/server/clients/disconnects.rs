//! Records the clients of a Redis port that were disconnected on purpose, so that no later primary restores them.
//!
//! The record is a list of client ids, separated by spaces. It is replicated as the argument of an ECHO, and saved as
//! an auxiliary field of snapshots.

use pycluster_resp::parse_i64;
use pycluster_store::rdb::DISCONNECTED_AUX_FIELD;
use pycluster_store::rdb::read::Loader;

use crate::clients::{Session, SessionFlags};
use crate::server::Server;

impl Server {
    /// Unregisters a closed dedicated link, and records the disconnect unless the client may continue.
    pub(crate) fn remove_dedicated_link(&mut self, session: &Session) {
        let links = &mut self.clients.dedicated;
        if !links.remove(session.id)
            || session.flags.intersects(SessionFlags::RESUMABLE)
            || links.was_disconnected(session.id)
        {
            return;
        }
        if session.last_command.is_some_and(|spec| spec.name == "quit") {
            links.record_disconnect(session.id);
        } else {
            self.record_disconnects(&[session.id]);
        }
    }

    /// Records that clients must not be restored. Returns whether the record was added to the stream.
    pub fn record_disconnects(&mut self, ids: &[u64]) -> bool {
        ids.iter().for_each(|id| self.clients.dedicated.record_disconnect(*id));
        let may_send = self.may_append_to_stream();
        self.clients.dedicated.has_unsent_disconnects |= !may_send;
        may_send && self.send_disconnects(&encode(ids.iter().copied()))
    }

    /// Replicates the records that were made while this node could not extend the stream.
    pub(crate) fn send_unsent_disconnects(&mut self) {
        if self.may_append_to_stream() && std::mem::take(&mut self.clients.dedicated.has_unsent_disconnects) {
            self.send_disconnects(&self.encode_disconnects());
        }
    }

    fn send_disconnects(&mut self, record: &str) -> bool {
        if self.stream.is_enabled() {
            // Like a heartbeat, the record bypasses a running script's transaction and a client pause.
            self.send_to_replicas(&[b"ECHO", format!("{DISCONNECTED_AUX_FIELD} {record}").as_bytes()]);
        }
        self.stream.is_enabled()
    }

    /// Returns the record of all remembered disconnects, which is empty if there are none.
    pub(crate) fn encode_disconnects(&self) -> String {
        encode(self.clients.dedicated.disconnected())
    }

    /// Applies the argument of a replicated ECHO. Returns false if it is not the record of a disconnect.
    pub fn apply_disconnect_record(&mut self, message: &[u8]) -> bool {
        let record =
            message.strip_prefix(DISCONNECTED_AUX_FIELD.as_bytes()).and_then(|rest| rest.strip_prefix(b" "));
        record.inspect(|record| self.add_disconnects(record)).is_some()
    }

    /// Applies the record in a snapshot that has been loaded.
    pub fn load_disconnects(&mut self, snapshot: &Loader) {
        if let Some(record) = snapshot.aux_value(DISCONNECTED_AUX_FIELD.as_bytes()) {
            self.add_disconnects(record);
        }
    }

    fn add_disconnects(&mut self, record: &[u8]) {
        for id in record.split(|byte| *byte == b' ').filter_map(parse_i64) {
            self.clients.dedicated.record_disconnect(id.unsigned_abs());
        }
    }
}

fn encode(ids: impl Iterator<Item = u64>) -> String {
    ids.map(|id| id.to_string()).collect::<Vec<_>>().join(" ")
}
