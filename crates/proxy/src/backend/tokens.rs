//! Issues the idempotency tokens that make the retry of a write safe.
//!
//! A blocking command uses a session of its own client, because it would hold back the acknowledgements of a
//! shared session.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use pycluster_resp::Reply;
use pycluster_system::clock::random_bytes;

/// Issues the tokens of one session at a time, and starts a new session before the nodes would expire it.
#[derive(Default)]
pub(crate) struct TokenSource(Option<Rc<Session>>);

/// A token. Dropping it acknowledges the reply, so that the node can drop its record.
pub(crate) struct Token {
    session: Rc<Session>,
    sequence: u64,
}

#[derive(Default)]
struct Session {
    /// A version 7 UUID.
    id: [u8; 16],
    created_ms: i64,
    window: RefCell<Window>,
    /// A node has rejected one of the session's tokens.
    is_rejected: Cell<bool>,
}

/// The sequence numbers from the lowest one that is in use.
#[derive(Default)]
struct Window {
    first: u64,
    in_use: VecDeque<bool>,
}

impl TokenSource {
    /// Returns a new token. `now_ms` is the Unix time on the nodes, and `ttl_ms` is their `once-ttl`.
    #[inline]
    pub(crate) fn issue(&mut self, now_ms: i64, ttl_ms: i64) -> Token {
        self.0.take_if(|session| !(0..ttl_ms / 10).contains(&(now_ms - session.created_ms)));
        let session = Rc::clone(self.0.get_or_insert_with(|| Rc::new(Session::new(now_ms))));
        let mut window = session.window.borrow_mut();
        let sequence = window.first + window.in_use.len() as u64;
        window.in_use.push_back(true);
        drop(window);
        Token { session, sequence }
    }

    /// Ends the current session if it issued `rejected`.
    pub(crate) fn abandon(&mut self, rejected: &Token) {
        rejected.session.is_rejected.set(true);
        self.0.take_if(|session| Rc::ptr_eq(session, &rejected.session));
    }
}

impl Session {
    #[cold]
    fn new(created_ms: i64) -> Self {
        let mut id = [0; 16];
        random_bytes(&mut id);
        id[..6].copy_from_slice(&created_ms.to_be_bytes()[2..]);
        id[6] = 0x70 | id[6] & 0x0f;
        id[8] = 0x80 | id[8] & 0x3f;
        Self { id, created_ms, ..Self::default() }
    }
}

impl Token {
    /// Returns the session ID and the sequence number for another proxy. The token is never acknowledged.
    pub(crate) fn export(mut self) -> ([u8; 16], u64) {
        (self.session.id, std::mem::replace(&mut self.sequence, u64::MAX))
    }

    /// Recreates an exported token. It acknowledges nothing, because the session may have other open tokens.
    pub(crate) fn import((id, sequence): ([u8; 16], u64)) -> Self {
        Self { session: Rc::new(Session { id, ..Session::default() }), sequence }
    }

    /// Returns whether a node has rejected a token of the same session, and would probably reject this one too.
    pub(crate) fn has_rejected_session(&self) -> bool {
        self.session.is_rejected.get()
    }

    /// Writes the arguments `ONCE session sequence acknowledged`.
    #[inline]
    pub(crate) fn write(&self, out: &mut Reply) {
        out.raw(b"$4\r\nONCE\r\n");
        out.bulk(&self.session.id);
        out.bulk_integer(self.sequence as i64);
        out.bulk_integer(self.session.window.borrow().first as i64);
    }
}

impl Drop for Token {
    #[inline]
    fn drop(&mut self) {
        let window = &mut *self.session.window.borrow_mut();
        // An exported or imported token is outside the window.
        if let Some(is_in_use) = window.in_use.get_mut((self.sequence - window.first) as usize) {
            *is_in_use = false;
        }
        while window.in_use.front() == Some(&false) {
            window.in_use.pop_front();
            window.first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use pycluster_store::once::SessionKey;

    use super::*;

    #[test]
    fn token_is_acknowledged_only_after_all_earlier_tokens() {
        let mut source = TokenSource::default();
        let [first, second, third] = [0; 3].map(|_| source.issue(5_000, 300_000));
        let acknowledged = || third.session.window.borrow().first;
        drop(second);
        assert_eq!(acknowledged(), 0);
        drop(first);
        assert_eq!((acknowledged(), third.sequence), (2, 2));
    }

    #[test]
    fn session_is_replaced_after_a_tenth_of_its_lifetime() {
        let mut source = TokenSource::default();
        let created_ms = |token: Token| SessionKey::parse(&token.session.id, b"").unwrap().created_ms();
        let found = [1_000, 30_999, 31_000].map(|now_ms| created_ms(source.issue(now_ms, 300_000)));
        assert_eq!(found, [1_000, 1_000, 31_000]);
    }
}
