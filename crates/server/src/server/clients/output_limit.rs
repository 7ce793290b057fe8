//! Enforces `client-output-buffer-limit`.

use crate::clients::{Client, ClientKey, Session, SessionFlags};
use crate::server::Server;

impl Server {
    /// Sends an unsolicited message to a client, and disconnects the client if that exceeds its output limit.
    pub fn send_unsolicited(&mut self, key: ClientKey, message: &[u8]) {
        let now_us = self.now.monotonic_us;
        let Some(client) = self.clients.get_mut(key) else {
            return;
        };
        let silent = SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::REPLY_OFF;
        if client.session.flags.intersects(silent) {
            return;
        }
        client.session.begin_push(&mut client.reply);
        client.reply.raw(message);
        if client.is_over_output_limit(&self.config, now_us) {
            self.kill_for_output_limit(key);
        } else {
            self.clients.schedule_processing(key);
        }
    }

    /// Disconnects the clients that have exceeded their output limit for too long.
    pub fn enforce_output_limits(&mut self) {
        let now_us = self.now.monotonic_us;
        let config = &self.config;
        let with_output = self
            .clients
            .others_mut()
            .filter(|client| !client.reply.queue.is_empty() || client.session.replica.is_some());
        let over_limit = with_output
            .filter_map(|client| client.is_over_output_limit(config, now_us).then_some(client.key));
        for key in over_limit.collect::<Vec<_>>() {
            self.kill_for_output_limit(key);
        }
    }

    /// Disconnects a client and frees its output buffer immediately.
    pub(super) fn kill_for_output_limit(&mut self, key: ClientKey) {
        if let Some(mut client) = self.clients.take(key) {
            self.record_output_limit_disconnect(&client);
            client.reply.queue.clear();
            self.clients.put(client);
        }
        self.clients.kill(key);
    }

    /// Returns whether a proxy's subscriber has lost messages, because its earlier link exceeded the output limit.
    pub fn has_dropped_subscriber(&self, session: &Session) -> bool {
        session.subscriber_id.is_some_and(|id| self.clients.dedicated.was_disconnected(id.get()))
    }

    /// Records a disconnect for exceeding the output limit. A replica must then do a full sync, because a
    /// partial resync would exceed the limit again.
    pub fn record_output_limit_disconnect(&mut self, client: &Client) {
        self.monitoring.stats.output_buffer_limit_disconnections += 1;
        let is_dedicated = client.session.flags.contains(SessionFlags::DEDICATED_LINK);
        if let Some(id) = client.session.subscriber_id.filter(|_| !is_dedicated) {
            self.clients.dedicated.record_disconnect(id.get());
        }
        if let Some(link) = client.session.replica.as_deref().filter(|link| link.needs_log_retention()) {
            self.stream.log.forbid_resume_through(link.position);
        }
    }
}
