//! Push messages, encoded once for any number of clients and for both RESP versions.

use std::sync::Arc;

use super::number::push_i64;
use super::reply::{Protocol, Reply};

/// An encoded push message without its type byte. That byte is the only part that depends on the protocol
/// version.
#[derive(Clone, Debug)]
pub struct Push(Arc<Vec<u8>>);

impl Push {
    /// Encodes a push message of bulk strings.
    pub fn from_bulks(bulks: &[&[u8]]) -> Self {
        // The overhead per bulk string is at most 15 bytes: `$`, ten digits and two CRLFs.
        let length: usize = bulks.iter().map(|bulk| bulk.len() + 15).sum();
        let mut bytes = Vec::with_capacity(length + 8);
        push_i64(&mut bytes, bulks.len() as i64);
        bytes.extend_from_slice(b"\r\n");
        for bulk in bulks {
            bytes.push(b'$');
            push_i64(&mut bytes, bulk.len() as i64);
            bytes.extend_from_slice(b"\r\n");
            bytes.extend_from_slice(bulk);
            bytes.extend_from_slice(b"\r\n");
        }
        Self(Arc::new(bytes))
    }

    /// Encodes a subscribe or unsubscribe confirmation for `protocol`. `name` is `None` if there was no
    /// subscription.
    pub fn subscription(kind: &str, name: Option<&[u8]>, count: usize, protocol: Protocol) -> Self {
        let mut reply = Reply::new(protocol);
        reply.push(3);
        reply.bulk(kind.as_bytes());
        match name {
            Some(name) => reply.bulk(name),
            None => reply.null(),
        }
        reply.integer(count as i64);
        Self::from_reply(&mut reply)
    }

    /// Encodes an invalidation message for `protocol`. If `keys` is `None`, all keys are invalidated.
    pub fn invalidation(keys: Option<&[&[u8]]>, protocol: Protocol) -> Self {
        let mut reply = Reply::new(protocol);
        if protocol == Protocol::Resp3 {
            reply.push(2);
            reply.bulk(b"invalidate");
        } else {
            // RESP2 clients can receive an invalidation only as a pub/sub message.
            reply.push(3);
            reply.bulk(b"message");
            reply.bulk(b"__redis__:invalidate");
        }
        match keys {
            Some(keys) => {
                reply.array(keys.len());
                keys.iter().for_each(|key| reply.bulk(key));
            }
            None => reply.null(),
        }
        Self::from_reply(&mut reply)
    }

    /// Encodes the notice that a client's tracking redirect target has disconnected.
    pub fn broken_redirection(target_id: u64) -> Self {
        let mut reply = Reply::new(Protocol::Resp3);
        reply.push(2);
        reply.bulk(b"tracking-redir-broken");
        reply.integer(target_id as i64);
        Self::from_reply(&mut reply)
    }

    fn from_reply(reply: &mut Reply) -> Self {
        let mut bytes = reply.take_all();
        // Strip the type byte, which `write` adds for each client.
        bytes.remove(0);
        Self(Arc::new(bytes))
    }

    /// Appends the message to `reply`. A large message is shared rather than copied.
    #[inline]
    pub fn write(&self, reply: &mut Reply) {
        let kind: &[u8] = if reply.protocol == Protocol::Resp3 { b">" } else { b"*" };
        reply.raw(kind);
        reply.raw_shared(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn push_is_encoded_correctly_for_both_protocols_and_any_length() {
        for length in [0, 9, 10, 20_000] {
            let large = vec![b'x'; length];
            let push = Push::from_bulks(&[b"message", &large]);
            for (protocol, kind) in [(Protocol::Resp2, '*'), (Protocol::Resp3, '>')] {
                let mut reply = Reply::new(protocol);
                push.write(&mut reply);
                let written: Vec<u8> =
                    reply.queue.io_slices().iter().flat_map(|piece| piece.to_vec()).collect();
                let text = String::from_utf8(large.clone()).unwrap();
                let expected = format!("{kind}2\r\n$7\r\nmessage\r\n${length}\r\n{text}\r\n");
                assert_eq!(String::from_utf8(written).unwrap(), expected);
            }
        }
    }
}
