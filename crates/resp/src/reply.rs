//! Encodes replies in the connection's protocol version.

use std::sync::Arc;

use super::double::push_double;
use super::memcached::to_memcached_error;
use super::memcached_binary::{RequestId, Response};
use super::number::{push_header, push_i64};
use super::send_queue::{Mark, SendQueue};

/// Values of at least this size are sent by reference instead of being copied.
pub const SHARED_BYTES_MIN: usize = 16 << 10;

/// The wire protocol of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    #[default]
    Resp2,
    Resp3,
    /// Memcached's text protocol. Commands write their replies as raw text.
    Memcached,
    /// Memcached's binary protocol.
    MemcachedBinary,
}

impl Protocol {
    /// Returns whether this is one of memcached's protocols.
    #[inline]
    pub fn is_memcached(self) -> bool {
        matches!(self, Self::Memcached | Self::MemcachedBinary)
    }
}

/// A placeholder for an aggregate header whose length is not known yet.
#[derive(Clone, Copy, Debug)]
#[must_use = "the aggregate has no header until `Reply::end` writes it"]
pub struct DeferredLength(Mark);

/// The reply encoder and output buffer of one connection.
#[derive(Debug, Default)]
pub struct Reply {
    pub queue: SendQueue,
    pub protocol: Protocol,
    /// The request that is being answered, in memcached's binary protocol.
    pub request: RequestId,
}

impl Reply {
    /// Creates an empty reply buffer for `protocol`.
    pub fn new(protocol: Protocol) -> Self {
        Self { protocol, ..Self::default() }
    }

    /// Creates an empty buffer for the reply to `request`.
    pub fn for_request(protocol: Protocol, request: RequestId) -> Self {
        Self { request, ..Self::new(protocol) }
    }

    #[inline]
    fn out(&mut self) -> &mut Vec<u8> {
        self.queue.tail()
    }

    /// Returns whether the connection uses RESP3.
    #[inline]
    pub fn is_resp3(&self) -> bool {
        self.protocol == Protocol::Resp3
    }

    #[inline]
    fn write_header(&mut self, kind: u8, count: i64) {
        push_header(self.out(), kind, count);
    }

    /// Writes `+OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.out().extend_from_slice(b"+OK\r\n");
    }

    /// Writes a simple string. `text` must not contain line breaks.
    pub fn simple(&mut self, text: &str) {
        let out = self.out();
        out.push(b'+');
        out.extend_from_slice(text.as_bytes());
        out.extend_from_slice(b"\r\n");
    }

    /// Like [`Reply::simple`], for client-supplied text. Line breaks are replaced by spaces.
    pub fn simple_bytes(&mut self, text: &[u8]) {
        self.write_line(b'+', text);
    }

    /// Writes an error. `text` starts with the error code; line breaks are replaced by spaces.
    pub fn error(&mut self, text: &str) {
        self.error_bytes(text.as_bytes());
    }

    /// Like [`Reply::error`], for a message that quotes client-supplied bytes.
    pub fn error_bytes(&mut self, text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 | Protocol::Resp3 => return self.write_line(b'-', text),
            Protocol::MemcachedBinary => return Response::from_error(text).write(self),
            Protocol::Memcached => {}
        }
        let (prefix, text) = to_memcached_error(text);
        self.raw(prefix.as_bytes());
        self.out().extend(text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }));
        self.raw(b"\r\n");
    }

    fn write_line(&mut self, kind: u8, text: &[u8]) {
        let out = self.out();
        out.push(kind);
        out.extend(text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }));
        out.extend_from_slice(b"\r\n");
    }

    /// Writes an integer.
    #[inline]
    pub fn integer(&mut self, value: i64) {
        self.write_header(b':', value);
    }

    /// Writes a bulk string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        let out = self.out();
        out.reserve(bytes.len() + 32);
        push_header(out, b'$', bytes.len() as i64);
        out.extend_from_slice(bytes);
        out.extend_from_slice(b"\r\n");
    }

    /// Writes the concatenation of `parts` as one bulk string.
    #[inline]
    pub fn bulk_from_parts(&mut self, parts: &[&[u8]]) {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        self.out().reserve(length + 32);
        self.write_header(b'$', length as i64);
        let out = self.out();
        parts.iter().for_each(|part| out.extend_from_slice(part));
        out.extend_from_slice(b"\r\n");
    }

    /// Writes an integer as a bulk string.
    pub fn bulk_integer(&mut self, value: i64) {
        self.bulk(itoa::Buffer::new().format(value).as_bytes());
    }

    /// Writes a bulk string, sharing a large value instead of copying it.
    pub fn bulk_shared(&mut self, value: &Arc<Vec<u8>>) {
        if value.len() < SHARED_BYTES_MIN {
            return self.bulk(value);
        }
        self.write_header(b'$', value.len() as i64);
        self.queue.push_shared(value);
        self.out().extend_from_slice(b"\r\n");
    }

    /// Writes a null bulk string.
    #[inline]
    pub fn null(&mut self) {
        let text: &[u8] = if self.is_resp3() { b"_\r\n" } else { b"$-1\r\n" };
        self.out().extend_from_slice(text);
    }

    /// Writes a null array.
    pub fn null_array(&mut self) {
        let text: &[u8] = if self.is_resp3() { b"_\r\n" } else { b"*-1\r\n" };
        self.out().extend_from_slice(text);
    }

    /// Starts an array of `count` elements.
    #[inline]
    pub fn array(&mut self, count: usize) {
        self.write_header(b'*', count as i64);
    }

    /// Starts a map of `pairs` key-value pairs (a flat array in RESP2).
    pub fn map(&mut self, pairs: usize) {
        if self.is_resp3() {
            self.write_header(b'%', pairs as i64)
        } else {
            self.write_header(b'*', 2 * pairs as i64)
        }
    }

    /// Starts a set (an array in RESP2).
    pub fn set(&mut self, count: usize) {
        self.write_header(if self.is_resp3() { b'~' } else { b'*' }, count as i64);
    }

    /// Starts an out-of-band push message (an array in RESP2).
    pub fn push(&mut self, count: usize) {
        self.write_header(if self.is_resp3() { b'>' } else { b'*' }, count as i64);
    }

    /// Writes a boolean (1 or 0 in RESP2).
    pub fn boolean(&mut self, value: bool) {
        let text: &[u8] = match (self.is_resp3(), value) {
            (true, true) => b"#t\r\n",
            (true, false) => b"#f\r\n",
            (false, true) => b":1\r\n",
            (false, false) => b":0\r\n",
        };
        self.out().extend_from_slice(text);
    }

    /// Writes a double (a bulk string in RESP2).
    pub fn double(&mut self, value: f64) {
        if !self.is_resp3() {
            let mut digits = Vec::new();
            push_double(&mut digits, value);
            return self.bulk(&digits);
        }
        let out = self.out();
        out.push(b',');
        push_double(out, value);
        out.extend_from_slice(b"\r\n");
    }

    /// Writes a big number from its digits (a bulk string in RESP2).
    pub fn big_number(&mut self, digits: &[u8]) {
        if self.is_resp3() {
            self.write_line(b'(', digits);
        } else {
            self.bulk(digits);
        }
    }

    /// Writes a verbatim string in `txt` format (a bulk string in RESP2).
    pub fn verbatim(&mut self, text: &[u8]) {
        self.verbatim_as(b"txt", text);
    }

    /// Writes a verbatim string with a three-letter `format` (a bulk string in RESP2).
    pub fn verbatim_as(&mut self, format: &[u8], text: &[u8]) {
        if !self.is_resp3() {
            return self.bulk(text);
        }
        let mut name = [b' '; 3];
        name.iter_mut().zip(format).for_each(|(letter, given)| *letter = *given);
        self.write_header(b'=', text.len() as i64 + 4);
        let out = self.out();
        out.extend_from_slice(&name);
        out.push(b':');
        out.extend_from_slice(text);
        out.extend_from_slice(b"\r\n");
    }

    /// Returns the output buffer, for writing replies that are not RESP.
    #[inline]
    pub fn raw_buffer(&mut self) -> &mut Vec<u8> {
        self.out()
    }

    /// Appends bytes that are already encoded.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.out().extend_from_slice(bytes);
    }

    /// Appends bytes that are already encoded, sharing a large buffer instead of copying it.
    pub fn raw_shared(&mut self, bytes: &Arc<Vec<u8>>) {
        if bytes.len() < SHARED_BYTES_MIN { self.raw(bytes) } else { self.queue.push_shared(bytes) }
    }

    /// Starts an aggregate of unknown length. [`Reply::end_aggregate`] writes its header later.
    pub fn begin_aggregate(&mut self) -> DeferredLength {
        DeferredLength(self.mark())
    }

    /// Writes the header of an array started with [`Reply::begin_aggregate`].
    pub fn end_array(&mut self, placeholder: DeferredLength, count: usize) {
        self.end_aggregate(placeholder, b'*', count as i64);
    }

    /// Writes the header of a map of `pairs` pairs started with [`Reply::begin_aggregate`].
    pub fn end_map(&mut self, placeholder: DeferredLength, pairs: usize) {
        if self.is_resp3() {
            self.end_aggregate(placeholder, b'%', pairs as i64)
        } else {
            self.end_aggregate(placeholder, b'*', 2 * pairs as i64)
        }
    }

    /// Writes the header of a set started with [`Reply::begin_aggregate`].
    pub fn end_set(&mut self, placeholder: DeferredLength, count: usize) {
        self.end_aggregate(placeholder, if self.is_resp3() { b'~' } else { b'*' }, count as i64);
    }

    fn end_aggregate(&mut self, placeholder: DeferredLength, kind: u8, count: i64) {
        let mut header = vec![kind];
        push_i64(&mut header, count);
        header.extend_from_slice(b"\r\n");
        self.queue.insert(placeholder.0, header);
    }

    /// Returns a mark for the current end of the output.
    #[inline]
    pub fn mark(&self) -> Mark {
        self.queue.mark()
    }

    /// Removes and returns all output as one buffer. That output must still be unsent.
    pub fn take_all(&mut self) -> Vec<u8> {
        self.queue.take_since(Mark::default())
    }

    /// Discards all output but keeps the allocation. None of it may have been sent.
    pub fn truncate_all(&mut self) {
        self.queue.truncate(Mark::default());
    }

    /// Removes and returns the output since `mark` as one buffer. None of it may have been sent.
    pub fn take_since(&mut self, mark: Mark) -> Vec<u8> {
        self.queue.take_since(mark)
    }

    /// Discards the output since `mark`. None of it may have been sent.
    pub fn truncate(&mut self, mark: Mark) {
        self.queue.truncate(mark);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain_output(mut reply: Reply) -> Vec<u8> {
        let mut bytes = Vec::new();
        while !reply.queue.is_empty() {
            let piece: Vec<u8> = reply.queue.io_slices().iter().flat_map(|piece| piece.to_vec()).collect();
            // Consume the output in small steps, like a slow client.
            let step = piece.len().min(1_000);
            bytes.extend_from_slice(&piece[..step]);
            reply.queue.advance(step);
        }
        bytes
    }

    fn write(protocol: Protocol, body: impl FnOnce(&mut Reply)) -> String {
        let mut reply = Reply::new(protocol);
        body(&mut reply);
        String::from_utf8(drain_output(reply)).unwrap()
    }

    #[test]
    fn null_map_and_double_are_encoded_per_protocol_version() {
        let body = |reply: &mut Reply| {
            reply.null();
            reply.map(1);
            reply.bulk(b"a");
            reply.double(0.5);
        };
        assert_eq!(write(Protocol::Resp2, body), "$-1\r\n*2\r\n$1\r\na\r\n$3\r\n0.5\r\n");
        assert_eq!(write(Protocol::Resp3, body), "_\r\n%1\r\n$1\r\na\r\n,0.5\r\n");
    }

    #[test]
    fn deferred_length_is_inserted_correctly_around_shared_values() {
        let large = Arc::new(vec![b'x'; 20_000]);
        let text = write(Protocol::Resp2, |reply| {
            reply.integer(1);
            let placeholder = reply.begin_aggregate();
            reply.integer(2);
            reply.bulk_shared(&large);
            reply.end_array(placeholder, 2);
        });
        assert!(text.starts_with(":1\r\n*2\r\n:2\r\n$20000\r\nxxx") && text.ends_with("x\r\n"));
        assert_eq!(text.len(), 4 + 4 + 4 + 8 + 20_000 + 2);
        let first = write(Protocol::Resp2, |reply| {
            reply.bulk_shared(&large);
            let placeholder = reply.begin_aggregate();
            reply.integer(2);
            reply.end_array(placeholder, 1);
        });
        assert!(first.ends_with("x\r\n*1\r\n:2\r\n"));
    }

    #[test]
    fn truncate_discards_output_since_the_mark() {
        let large = Arc::new(vec![b'x'; 20_000]);
        let text = write(Protocol::Resp2, |reply| {
            reply.ok();
            let mark = reply.mark();
            reply.integer(2);
            reply.bulk_shared(&large);
            reply.truncate(mark);
            reply.integer(3);
        });
        assert_eq!(text, "+OK\r\n:3\r\n");
    }

    #[test]
    fn line_breaks_in_errors_become_spaces() {
        assert_eq!(write(Protocol::Resp2, |reply| reply.error("ERR a\r\nb")), "-ERR a  b\r\n");
    }
}
