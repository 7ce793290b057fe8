//! What of the stream is kept, and sent to those who follow.

use crate::clients::{ReplicaState, WritePause};
use crate::keyspace::Keyspace;
use crate::replication::{History, measure_unsent, new_history_id};
use crate::server::Server;

impl Server {
    /// Number of replicas that get on and have acknowledged lately (`min-replicas-max-lag`).
    pub fn good_replicas(&self) -> usize {
        let lag_max_s = self.config.replication.min_replicas_max_lag as u64;
        self.replication.good_replicas(&self.clients, lag_max_s, self.now.monotonic_us)
    }

    /// Keep the end of the stream from now on, for replicas.
    pub fn begin_backlog(&mut self, keyspace: &mut Keyspace) {
        if self.replication.backlog {
            return;
        }
        self.replication.backlog = true;
        self.replication.alone_since_us = self.now.monotonic_us;
        if !self.replication.is_replica() && !self.stream.is_wanted() {
            // What was changed without a backlog is in no stream: the offsets until now mean nothing.
            self.replication.history = History::new(new_history_id(&mut self.rng));
        }
        self.update_stream(keyspace);
        self.place_changed(keyspace);
    }

    /// Replicate changes if there is a replica, a backlog or an append-only file; those of a replica's primary are in
    /// its stream already.
    pub fn update_stream(&mut self, keyspace: &mut Keyspace) {
        let replicas = self.replication.backlog && !self.replication.is_replica();
        let others = self.aof.is_on() || self.stream.tap().is_some();
        let wanted = replicas || (others && !self.replication.is_replica());
        if wanted && !self.stream.is_wanted() {
            self.stream.forget_selected();
        }
        self.set_stream_wanted(keyspace, wanted);
        self.stream.set_messages_wanted(replicas);
    }

    /// Have what is new in the stream sent, and drop what is no longer needed; returns whether there was something new.
    /// To be called at the end of a turn.
    #[inline]
    pub fn stream_turn(&mut self) -> bool {
        let grew =
            self.replication.sent_to != self.stream.log.end() || self.replication.acknowledgement_wanted;
        if grew {
            self.stream_grew();
        }
        grew
    }

    #[inline(never)]
    fn stream_grew(&mut self) {
        if self.replication.port_settings.is_unsent() {
            self.send_port_settings();
        }
        if std::mem::take(&mut self.replication.acknowledgement_wanted)
            && !self.replication.replicas.is_empty()
        {
            self.send_to_replicas(&[b"REPLCONF", b"GETACK", b"*"]);
        }
        let end = self.stream.log.end();
        self.replication.sent_to = end;
        let mut needed = end.saturating_sub(self.config.backlog_bytes());
        for index in 0..self.replication.replicas.len() {
            let key = self.replication.replicas[index];
            let Some(client) = self.clients.get_mut(key) else { continue };
            let Some(link) = &mut client.session.replica else { continue };
            if link.reads_log() {
                needed = needed.min(link.position);
            }
            // The socket says when it takes more.
            if link.unsent_bytes > 0 || link.state != ReplicaState::Online {
                measure_unsent(link, &self.stream.log);
            } else {
                self.clients.touch(key);
            }
        }
        self.keep_backlog_from(needed);
    }

    /// Drop what of the stream lies before `offset`, where it is no longer needed.
    fn keep_backlog_from(&mut self, offset: u64) {
        if self.replication.backlog {
            let needed = self.aof.position().map_or(offset, |position| offset.min(position));
            self.stream.log.keep_from(needed);
        } else if self.stream.tap().is_some() && !self.aof.is_on() {
            // Nobody else reads it, and the tap has taken what it wants.
            self.stream.log.keep_from(self.stream.log.end());
        }
    }

    /// Put a command for replicas into the stream that changes no data.
    pub fn send_to_replicas(&mut self, words: &[&[u8]]) {
        if self.may_extend_stream() {
            self.replication.progress.append_idle(&mut self.stream.log, words);
        }
    }

    fn may_extend_stream(&self) -> bool {
        // On a replica the stream is its primary's. In a hand-over it stands still: the next owner takes no more once it
        // has reached the end, and would be behind.
        let stands_still = self.replication.ended || self.pauses.writes.contains(WritePause::HANDOVER);
        !self.replication.is_replica() && !stands_still
    }

    /// Have the plain port's settings sent at the end of this turn, if they are due.
    pub fn schedule_port_settings(&mut self) {
        self.replication.acknowledgement_wanted |= self.replication.port_settings.is_unsent();
    }

    #[cold]
    fn send_port_settings(&mut self) {
        if !self.replication.replicas.is_empty() && self.may_extend_stream() {
            let message = self.replication.port_settings.take_message();
            self.send_to_replicas(&[b"PING", message.as_bytes()]);
        }
    }

    /// What a second brings: signs of life, and an end for replicas that give none.
    pub(super) fn replicas_second(&mut self, keyspace: &mut Keyspace) {
        let now_us = self.now.monotonic_us;
        let settings = self.config.replication;
        if self.replication.replicas.is_empty() {
            // What the last one has left unread goes, although nothing new comes.
            self.keep_backlog_from(self.stream.log.end().saturating_sub(self.config.backlog_bytes()));
            // The first sign of life is due a period after the first replica came.
            self.replication.pinged_us = now_us;
            let alone_us = now_us.saturating_sub(self.replication.alone_since_us);
            let ttl_s = settings.backlog_ttl_s as u64;
            let over = ttl_s > 0 && alone_us > ttl_s * 1_000_000 && !self.replication.stream_kept;
            if over && self.replication.backlog && !self.replication.is_replica() {
                self.end_backlog(keyspace);
            }
            return;
        }
        if now_us.saturating_sub(self.replication.pinged_us) >= settings.ping_period_s as u64 * 1_000_000 {
            self.replication.pinged_us = now_us;
            self.send_to_replicas(&[b"PING"]);
        }
        let timeout_us = settings.timeout_s as u64 * 1_000_000;
        for key in self.replication.replicas.clone() {
            let Some(client) = self.clients.get_mut(key) else { continue };
            let Some(link) = &client.session.replica else { continue };
            let silent_us = match link.state {
                ReplicaState::Introduced | ReplicaState::Waiting => 0,
                ReplicaState::Receiving => now_us.saturating_sub(client.session.last_used_us),
                // Who comes with SYNC knows no way to say how far it is.
                ReplicaState::Loading | ReplicaState::Online if !link.uses_psync => 0,
                ReplicaState::Loading | ReplicaState::Online => now_us.saturating_sub(link.heard_us),
            };
            // Until the length of an image is known nothing of it is sent.
            let counts = link.state == ReplicaState::Receiving && !link.reads_to_mark;
            if silent_us > timeout_us {
                self.clients.kill(key);
            } else if counts || link.state == ReplicaState::Waiting {
                client.reply.raw(b"\n");
                self.clients.touch(key);
            }
        }
    }

    fn end_backlog(&mut self, keyspace: &mut Keyspace) {
        self.replication.backlog = false;
        self.replication.history = History::new(new_history_id(&mut self.rng));
        // What the append-only file has not been given yet is still to be read.
        let needed = self.aof.position().unwrap_or(self.stream.log.end());
        self.stream.log.keep_from(needed);
        self.update_stream(keyspace);
        self.place_changed(keyspace);
    }
}
