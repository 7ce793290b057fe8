//! The MULTI and WATCH state of clients.

use pycluster_store::keyspace::HashedKey;

use crate::clients::{Session, SessionFlags, Transaction, Watch};
use crate::server::Server;
use crate::server::subsystems::Transactions;

impl Transactions {
    /// Returns the client's transaction, creating it if necessary.
    pub fn get_or_create<'s>(&mut self, session: &'s mut Session) -> &'s mut Transaction {
        session.transaction.get_or_insert_with(|| self.spare.take())
    }
}

impl Server {
    /// Watches a key for a client. `existed` is whether the key currently exists.
    pub fn watch(&mut self, session: &mut Session, db: usize, key: &HashedKey<'_>, existed: bool) {
        let transaction = self.transactions.get_or_create(session);
        if transaction.watch(db, key, || self.transactions.watches.add(db, key, existed)) {
            self.changes.register_key(key.hash);
            self.transactions.watches.clients_count += usize::from(transaction.watches_len() == 1);
        }
    }

    /// Watches an existing key on behalf of the node itself, until [`Server::remove_internal_watch`].
    pub fn add_internal_watch(&mut self, db: usize, key: &HashedKey<'_>) -> Watch {
        self.changes.register_key(key.hash);
        self.transactions.watches.add(db, key, true)
    }

    /// Removes a watch created by [`Server::add_internal_watch`].
    pub fn remove_internal_watch(&mut self, watch: &Watch) {
        self.transactions.watches.remove(watch);
        self.changes.unregister_key(watch.name.hash);
    }

    /// Removes all watches of a transaction.
    pub fn unwatch(&mut self, transaction: &mut Transaction) {
        transaction.has_lost_watches = false;
        self.unwatch_batch(transaction, usize::MAX);
    }

    /// Removes up to `count_max` watches of a transaction, and returns how many were removed.
    pub(crate) fn unwatch_batch(&mut self, transaction: &mut Transaction, count_max: usize) -> usize {
        let mut count = 0;
        while count < count_max
            && let Some(watch) = transaction.pop_watch()
        {
            count += 1;
            self.transactions.watches.remove(&watch);
            self.changes.unregister_key(watch.name.hash);
        }
        self.transactions.watches.clients_count -= usize::from(count > 0 && transaction.watches_len() == 0);
        count
    }

    /// Discards a client's queued commands and watches.
    pub fn discard_transaction(&mut self, session: &mut Session) {
        session.flags.remove(SessionFlags::MULTI);
        if let Some(mut transaction) = session.transaction.take() {
            self.unwatch(&mut transaction);
            self.transactions.spare.put(transaction);
        }
    }
}
