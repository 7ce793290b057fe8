//! Converts the links of one client to records and back.

use std::os::fd::AsFd;
use std::rc::Rc;

use pycluster_resp::Reply;
use pycluster_system::tcp_liveness::configure_link;
use rustix::io::Errno;

use super::{Backend, LINK_TOKEN_BIT, Link, Pending, Pool, SharedLink};
use crate::connection::Connection;
use crate::handoff::record::LinkRecord;
use crate::handoff::take_unsent;
use crate::table::Key;

impl Backend {
    /// Removes a link without closing it. Its owner's operation at index `head` becomes the first.
    pub(crate) fn export_link(&mut self, key: Key, head: usize) -> Option<(LinkRecord, Connection)> {
        let mut link = *self.links.remove(key)?;
        let pending = link.pending.iter().map(|pending| {
            ((pending.client == link.owner).then(|| pending.operation - head as u32), pending.leading_replies)
        });
        let record = LinkRecord {
            lane: link.lane,
            node_id: link.node_id,
            input: std::mem::take(&mut link.connection.input),
            output: take_unsent(&mut link.output.queue),
            pending: pending.collect(),
            unsent: link.unsent,
            leading_error: link.leading_error,
            awaits_handshake: link.awaits_handshake,
            setup_replies: link.setup_replies,
            is_tracking: link.is_tracking,
            expects_stream: link.expects_stream,
            has_published_notice: link.has_published_notice,
            blocked_until_us: link.blocked_until_us,
            active_us: link.active_us,
        };
        Some((record, link.connection.detach(self.poll.as_fd())))
    }

    /// Adds a link that [`Self::export_link`] has removed.
    pub(crate) fn import_link(
        &mut self,
        record: LinkRecord,
        connection: Connection,
        pool: &Rc<Pool>,
        owner: Key,
    ) -> Result<Key, Errno> {
        let pending = record.pending.iter().map(|&(operation, leading_replies)| Pending {
            client: operation.map_or(Key::default(), |_| owner),
            operation: operation.unwrap_or(0),
            leading_replies,
        });
        let pending = pending.collect();
        configure_link(&connection.socket);
        let mut output = Reply::default();
        output.raw(&record.output);
        let key = self.links.insert(|key| {
            let mut connection = connection.attach(self.poll.as_fd(), LINK_TOKEN_BIT | key.to_bits())?;
            connection.input = record.input;
            Ok::<_, Errno>(Link {
                key,
                connection,
                output,
                scanner: Default::default(),
                pending,
                unsent: record.unsent,
                leading_error: record.leading_error,
                pool: Rc::clone(pool),
                lane: record.lane,
                shared: SharedLink::default(),
                owner,
                node_id: record.node_id,
                awaits_handshake: record.awaits_handshake,
                setup_replies: record.setup_replies,
                is_tracking: record.is_tracking,
                expects_stream: record.expects_stream,
                is_paused: false,
                retirement: None,
                is_being_replaced: false,
                is_confirmed: false,
                is_departing: false,
                allowed_commands: Vec::new(),
                scripts: Default::default(),
                has_published_notice: record.has_published_notice,
                blocked_until_us: record.blocked_until_us,
                active_us: record.active_us.min(self.now.monotonic_us),
                is_queued_for_flush: true,
            })
        })?;
        self.unflushed.push(key);
        Ok(key)
    }
}
