//! The table of connected clients.

use std::collections::VecDeque;

use pycluster_resp::Reply;
use pycluster_store::keyspace::{CACHE_LINE_BYTES, prefetch};

use super::dedicated::DedicatedLinks;
use super::{Admission, Admissions, BufferTotal, Client, ClientKey, Session, SessionFlags};

/// A slab of all connected clients. A client is taken out of it while its command runs.
#[derive(Debug, Default)]
pub struct Clients {
    entries: Vec<Option<Box<Client>>>,
    /// The client for which each entry is reserved.
    reserved: Vec<Option<ClientKey>>,
    free: Vec<u32>,
    count: usize,
    admissions: Admissions,
    last_id: u64,
    /// Clients that were killed, or were given output to send, by another client's command.
    pub touched: VecDeque<ClientKey>,
    /// Killed clients that have not been closed yet.
    pub closing: VecDeque<ClientKey>,
    /// The total of all client buffers. A client is recounted whenever it is put back or touched.
    pub buffers: BufferTotal,
    pub(crate) dedicated: DedicatedLinks,
}

impl Clients {
    /// Returns the number of clients, including the running one.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether no client is connected.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Allocates the next client id. Ids start at 1.
    pub fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Reserves a table entry for the client with this id.
    pub fn reserve(&mut self, id: u64) -> ClientKey {
        self.count += 1;
        let index = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            self.reserved.push(None);
            (self.entries.len() - 1) as u32
        });
        self.admissions.insert(index);
        let key = ClientKey { index, generation: id as u32 };
        self.reserved[index as usize] = Some(key);
        key
    }

    /// Returns the number of connections of each kind.
    pub fn admissions(&self) -> &Admissions {
        &self.admissions
    }

    /// Changes the limits towards which a connection counts.
    pub fn set_admission(&mut self, session: &mut Session, admission: Admission) {
        session.flags.set(SessionFlags::PROVISIONAL, admission == Admission::Provisional);
        self.admissions.set(session.key.index, admission);
    }

    /// Stores a client in its reserved entry.
    #[inline]
    pub fn put(&mut self, mut client: Box<Client>) {
        self.buffers.update_client(&mut client);
        let index = client.key.index as usize;
        self.entries[index] = Some(client);
    }

    /// Prefetches a client's state, which the kernel's work for other clients has evicted from the CPU cache.
    #[inline]
    pub fn prefetch(&self, key: ClientKey) {
        if let Some(Some(client)) = self.entries.get(key.index as usize) {
            let start = std::ptr::from_ref::<Client>(client).cast::<u8>();
            (0..size_of::<Client>())
                .step_by(CACHE_LINE_BYTES)
                .for_each(|at| prefetch(start.wrapping_add(at)));
        }
    }

    /// Takes a client out of the table to run its command or close it.
    #[inline]
    pub fn take(&mut self, key: ClientKey) -> Option<Box<Client>> {
        let entry = self.entries.get_mut(key.index as usize)?;
        if entry.as_ref()?.key != key {
            return None;
        }
        entry.take()
    }

    /// Frees the entry of a client that was taken out and will not be put back.
    pub fn release(&mut self, key: ClientKey) {
        self.count -= 1;
        self.admissions.remove(key.index);
        self.reserved[key.index as usize] = None;
        self.free.push(key.index);
    }

    /// Returns whether a client is connected, but has been taken out of the table.
    pub(crate) fn is_checked_out(&self, key: ClientKey) -> bool {
        self.get(key).is_none() && self.reserved.get(key.index as usize) == Some(&Some(key))
    }

    /// Returns a client, unless it is the running one.
    pub fn get(&self, key: ClientKey) -> Option<&Client> {
        self.entries.get(key.index as usize)?.as_deref().filter(|client| client.key == key)
    }

    /// Returns a client mutably, unless it is the running one.
    pub fn get_mut(&mut self, key: ClientKey) -> Option<&mut Client> {
        self.entries.get_mut(key.index as usize)?.as_deref_mut().filter(|client| client.key == key)
    }

    /// Iterates over all clients except the running one.
    pub fn others(&self) -> impl Iterator<Item = &Client> {
        self.entries.iter().filter_map(Option::as_deref)
    }

    /// Iterates mutably over all clients except the running one. Call [`Clients::schedule_processing`] for
    /// each client that is given output.
    pub fn others_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        self.entries.iter_mut().filter_map(Option::as_deref_mut)
    }

    /// Returns whether any client is waiting to be flushed or closed.
    #[inline]
    pub fn has_work(&self) -> bool {
        !self.touched.is_empty() || !self.closing.is_empty()
    }

    /// Returns the keys of all clients except the running one.
    pub fn keys(&self) -> Vec<ClientKey> {
        self.others().map(|client| client.key).collect()
    }

    /// Schedules a client for processing by the reactor, after another client's command has given it output
    /// or killed it.
    pub fn schedule_processing(&mut self, key: ClientKey) {
        let entry = self.entries.get_mut(key.index as usize).and_then(Option::as_deref_mut);
        let Some(client) = entry.filter(|client| client.key == key) else { return };
        self.buffers.update_command_buffers(&mut client.session, &client.reply, 0);
        if !client.touched {
            client.touched = true;
            self.touched.push_back(key);
        }
    }

    /// Starts or stops maintaining [`Clients::buffers`].
    pub(crate) fn set_buffer_accounting(&mut self, is_enabled: bool) {
        self.buffers.set_enabled(is_enabled, self.entries.iter_mut().filter_map(Option::as_deref_mut));
    }

    /// Adds to [`Clients::buffers`] the values that are kept alive only by unsent replies. `running` is the
    /// running client's reply buffer.
    pub fn measure_reply_only_values(&mut self, running: Option<&Reply>) {
        let clients = self.entries.iter().filter_map(Option::as_deref);
        self.buffers.measure_reply_only_values(clients.map(|client| &client.reply).chain(running));
    }

    /// Marks a client for closing and frees its unsent replies immediately.
    pub fn evict(&mut self, key: ClientKey) {
        if let Some(client) = self.get_mut(key) {
            client.reply.queue.clear();
        }
        self.kill(key);
    }

    /// Marks a client for closing.
    pub fn kill(&mut self, key: ClientKey) {
        if let Some(client) = self.get_mut(key) {
            client.session.flags.insert(SessionFlags::KILLED);
            self.schedule_processing(key);
        }
    }
}
