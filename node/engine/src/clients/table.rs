//! All connected clients.

use std::collections::VecDeque;

use super::{BufferTotal, Client, ClientKey, SessionFlags};
use crate::resp::Reply;

/// All clients but the one whose command is running: that one is taken out for the time.
#[derive(Debug, Default)]
pub struct Clients {
    places: Vec<Option<Box<Client>>>,
    free: Vec<u32>,
    count: usize,
    last_id: u64,
    /// Clients that were given something to send, or were killed, by another client's command.
    pub touched: VecDeque<ClientKey>,
    /// Clients that were killed and are still to be closed.
    pub dying: VecDeque<ClientKey>,
    /// A client's buffers are counted whenever it is put back or touched.
    pub buffers: BufferTotal,
}

impl Clients {
    /// Number of clients, the running one included.
    pub fn len(&self) -> usize {
        self.count
    }

    /// True when no client is connected.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Number for the next session; ids start at 1.
    pub fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// A place for the client with this id.
    pub fn reserve(&mut self, id: u64) -> ClientKey {
        self.count += 1;
        let index = self.free.pop().unwrap_or_else(|| {
            self.places.push(None);
            (self.places.len() - 1) as u32
        });
        ClientKey { index, stamp: id as u32 }
    }

    /// Put a client in its place.
    #[inline]
    pub fn put(&mut self, mut client: Box<Client>) {
        self.buffers.count(&mut client);
        let index = client.key.index as usize;
        self.places[index] = Some(client);
    }

    /// Take a client out, to run its command or to close it.
    #[inline]
    pub fn take(&mut self, key: ClientKey) -> Option<Box<Client>> {
        let place = self.places.get_mut(key.index as usize)?;
        if place.as_ref()?.key != key {
            return None;
        }
        place.take()
    }

    /// Give up the place of a client that was taken out and does not come back.
    pub fn release(&mut self, key: ClientKey) {
        self.count -= 1;
        self.free.push(key.index);
    }

    /// A client other than the running one.
    pub fn get(&self, key: ClientKey) -> Option<&Client> {
        self.places.get(key.index as usize)?.as_deref().filter(|client| client.key == key)
    }

    /// The same, to be changed.
    pub fn get_mut(&mut self, key: ClientKey) -> Option<&mut Client> {
        self.places.get_mut(key.index as usize)?.as_deref_mut().filter(|client| client.key == key)
    }

    /// The clients other than the running one.
    pub fn others(&self) -> impl Iterator<Item = &Client> {
        self.places.iter().filter_map(Option::as_deref)
    }

    /// The clients other than the running one, to be changed; call [`Clients::touch`] on what gets something to send.
    pub fn others_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        self.places.iter_mut().filter_map(Option::as_deref_mut)
    }

    /// Whether clients wait to be looked after or to be closed.
    #[inline]
    pub fn has_work(&self) -> bool {
        !self.touched.is_empty() || !self.dying.is_empty()
    }

    /// Keys of all clients other than the running one.
    pub fn keys(&self) -> Vec<ClientKey> {
        self.others().map(|client| client.key).collect()
    }

    /// Have the reactor look after a client that another client's command has written to or killed.
    pub fn touch(&mut self, key: ClientKey) {
        let place = self.places.get_mut(key.index as usize).and_then(Option::as_deref_mut);
        let Some(client) = place.filter(|client| client.key == key) else { return };
        self.buffers.count_request(&mut client.session, &client.reply, 0);
        if !client.touched {
            client.touched = true;
            self.touched.push_back(key);
        }
    }

    /// Start or stop maintaining [`Clients::buffers`].
    pub fn count_buffers(&mut self, is_enabled: bool) {
        self.buffers.enable(is_enabled, self.places.iter_mut().filter_map(Option::as_deref_mut));
    }

    /// Add the values that only unsent replies keep alive to [`Clients::buffers`]. `running` belongs to the running client.
    pub fn measure_orphans(&mut self, running: Option<&Reply>) {
        let clients = self.places.iter().filter_map(Option::as_deref);
        self.buffers.measure_orphans(clients.map(|client| &client.reply).chain(running));
    }

    /// Mark a client to be closed, and free its unsent replies at once.
    pub fn evict(&mut self, key: ClientKey) {
        if let Some(client) = self.get_mut(key) {
            client.reply.queue.clear();
        }
        self.kill(key);
    }

    /// Mark a client to be closed.
    pub fn kill(&mut self, key: ClientKey) {
        if let Some(client) = self.get_mut(key) {
            client.session.flags.insert(SessionFlags::KILLED);
            self.touch(key);
        }
    }
}
