//! A generated client, which checks every reply against its request.

use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use pycluster_resp::frames::{FrameScanner, elements, error_text, integer, is_null, string};
use pycluster_system::sockets::MAX_CLIENTS_ERROR;

use super::data::{Data, excerpt, numbers};
use super::dice::Dice;
use super::peer::Peer;
use super::requests::{Expected, GROUPS_COUNT, Generator, Request};
use crate::PortOptions;
use crate::client::NOT_EXECUTED;

/// The outcomes that the clients have seen.
#[derive(Debug, Default)]
pub(super) struct History {
    pub successes_count: usize,
    pub errors_count: usize,
    pub replayed_reads_count: usize,
    /// The memcached retrievals that have failed after their first items.
    pub failed_streams_count: usize,
    /// The writes whose replies state that they have not run. They must not run later either.
    pub refused: Vec<usize>,
}

pub(super) struct TestClient {
    peer: Peer,
    generator: Generator,
    /// The number of times that the client still generates requests.
    pub remaining_count: usize,
    /// The client has connected after the last fault, so it accepts no error and no early EOF.
    is_strict: bool,
    is_half_closed: bool,
    /// The error after which the proxy must close the connection.
    final_error: Option<String>,
    reads_from_us: u64,
    /// The latest write to each register that a reply has revealed.
    seen: [usize; GROUPS_COUNT],
    latest_message: usize,
}

impl TestClient {
    pub(super) fn new(socket: UnixStream, id: usize, is_strict: bool, dice: &mut Dice) -> Self {
        Self {
            peer: Peer::new(socket),
            generator: Generator::new(id),
            remaining_count: dice.pick(&[1, 3, 10, 40]),
            is_strict,
            is_half_closed: false,
            final_error: None,
            reads_from_us: 0,
            seen: [0; GROUPS_COUNT],
            latest_message: 0,
        }
    }

    /// Describes the first unanswered request.
    pub(super) fn describe(&self) -> String {
        format!("client {} awaits {:?}", self.generator.client, self.generator.unanswered.front())
    }

    /// Sends requests and checks replies. Returns false once the client has disconnected.
    pub(super) fn step(
        &mut self,
        (dice, now_us): (&mut Dice, u64),
        options: &PortOptions,
        data: &Data,
        history: &mut History,
    ) -> bool {
        let generator = &mut self.generator;
        let is_ready = generator.unanswered.is_empty() || dice.one_in(4);
        while self.remaining_count > 0 && !generator.has_ended && is_ready && dice.one_in(2) {
            generator.generate(dice, options);
            self.remaining_count -= 1;
        }
        self.peer.output.append(&mut generator.encoded);
        self.peer.send(dice);
        if dice.one_in(300) {
            self.reads_from_us = now_us + dice.delay_us() / 4;
        }
        if now_us >= self.reads_from_us {
            self.peer.receive();
            self.check_replies(options, data, history);
        }
        let is_complete = self.generator.unanswered.is_empty();
        if self.peer.has_eof {
            let is_expected = self.is_half_closed || (is_complete && self.generator.has_ended);
            assert!(!self.is_strict || is_expected, "the proxy has closed a connection: {}", self.describe());
            return false;
        }
        if self.peer.output.is_empty() && dice.one_in(400) {
            self.peer.socket.shutdown(Shutdown::Write).unwrap();
            (self.is_half_closed, self.remaining_count) = (true, 0);
        }
        let awaits_eof = self.generator.has_ended || self.is_half_closed || self.final_error.is_some();
        let is_finished = is_complete && self.remaining_count == 0 && !awaits_eof && dice.one_in(20);
        // Once the faults have ended, a client waits for all its replies.
        !is_finished && (dice.fault_interval == 0 || !dice.one_in(500))
    }

    fn check_replies(&mut self, options: &PortOptions, data: &Data, history: &mut History) {
        let (input, mut start) = (std::mem::take(&mut self.peer.input), 0);
        while let Some(length) = reply_length(&input[start..], options.is_memcached) {
            let reply = &input[start..start + length];
            start += length;
            // The client gives up, because its later requests assume that every state change succeeds.
            if reply.starts_with(b"-WRONGPASS") && !self.is_strict {
                self.peer.has_eof = true;
                return;
            }
            if !self.check_push(reply) {
                self.check_reply(reply, data, history);
            }
        }
        self.peer.input = input;
        self.peer.input.drain(..start);
    }

    /// Returns whether a frame is a message or an invalidation.
    fn check_push(&mut self, frame: &[u8]) -> bool {
        let fields: Vec<_> = elements(frame).take(3).map(|field| string(field).unwrap_or_default()).collect();
        if let [b"message", channel, payload] = fields[..] {
            let ([client], [number]) = (numbers(channel), numbers(payload));
            assert_eq!(client, self.generator.client, "a message has reached the wrong client");
            assert!(number > self.latest_message, "client {client} got message {number} out of order");
            self.latest_message = number;
        }
        matches!(fields[..], [b"message" | b"invalidate", ..])
    }

    fn check_reply(&mut self, reply: &[u8], data: &Data, history: &mut History) {
        let (client, request) = (self.generator.client, self.generator.unanswered.pop_front());
        let describe = || format!("client {client} got {} for {request:?}", excerpt(reply));
        assert_eq!(self.final_error, None, "{} after a final error", describe());
        let (items, last_line) = split_items(reply);
        let error = error_text(reply)
            .or_else(|| last_line.strip_prefix(b"SERVER_ERROR ").map(<[u8]>::trim_ascii_end));
        let is_rejected = error.is_some_and(|error| {
            MAX_CLIENTS_ERROR.as_bytes().strip_suffix(error).is_some_and(|code| matches!(code, b"" | b"ERR "))
        });
        let Some(request) = &request else {
            assert!(is_rejected && !self.is_strict, "{}", describe());
            self.final_error = Some(describe());
            return;
        };
        let writes = request.accesses.iter().filter(|(_, is_write)| *is_write).map(|(access, _)| access.tag);
        match (error, &request.expected) {
            (Some(error), Expected::ProtocolError) if error.starts_with(b"ERR Protocol error") => {}
            (Some(error), expected) => {
                let is_known = ["CLUSTERDOWN", "NOACK", "TRYAGAIN", "WRONGPASS"]
                    .iter()
                    .any(|code| error.starts_with(code.as_bytes()));
                assert!(!self.is_strict && (is_known || is_rejected), "{}", describe());
                // A large memcached retrieval is streamed, so its first items can precede the error.
                let is_prefix = items.len() < request.accesses.len() && self.are_own_values(request, &items);
                assert!(items.is_empty() || is_prefix, "{}", describe());
                if is_rejected
                    || error.starts_with(b"CLUSTERDOWN")
                    || error.ends_with(NOT_EXECUTED.as_bytes())
                {
                    history.refused.extend(writes);
                }
                // A client whose command finds no room for a link stays connected.
                self.final_error = matches!(expected, Expected::StateChange(_)).then(describe);
                history.errors_count += 1;
                history.failed_streams_count += usize::from(!items.is_empty());
            }
            (None, Expected::Values { may_abort: true }) if is_null(reply) => history.refused.extend(writes),
            (None, Expected::Receivers(_)) if integer(reply) == Some(0) && !self.is_strict => {}
            (None, _) => {
                assert!(self.is_own_reply(request, reply), "{}", describe());
                for tag in writes {
                    assert!(data.executed.contains(&tag), "{}, but the write has not run", describe());
                    assert!(!data.overtaken.contains(&tag), "{}, but a later write ran first", describe());
                }
                history.successes_count += 1;
            }
        }
    }

    fn is_own_reply(&mut self, request: &Request, reply: &[u8]) -> bool {
        let values: Vec<_> = match &request.expected {
            Expected::Bytes(bytes) => return reply == bytes.as_bytes(),
            Expected::StateChange(end) => return reply.ends_with(end.as_bytes()),
            Expected::Receivers(tag) => return integer(reply) == Some(*tag as i64),
            Expected::ProtocolError => return false,
            Expected::Value => string(reply).into_iter().collect(),
            Expected::Values { .. } => elements(reply).filter_map(string).collect(),
            Expected::Items => match split_items(reply) {
                (items, b"END\r\n") => items,
                _ => return false,
            },
        };
        values.len() == request.accesses.len() && self.are_own_values(request, &values)
    }

    /// Returns whether `values` are the results of the request's first accesses.
    fn are_own_values(&mut self, request: &Request, values: &[&[u8]]) -> bool {
        values.iter().zip(&request.accesses).all(|(value, (access, is_write))| {
            let [tag, database, latest] = numbers(value);
            let seen = std::mem::replace(&mut self.seen[access.group], if *is_write { tag } else { latest });
            let header_bytes = format!("{tag}:{database}:{latest}:").len();
            (tag, database, value.len()) == (access.tag, request.database, header_bytes + access.padding)
                && (seen..tag).contains(&latest)
        })
    }
}

/// Splits a reply into its leading memcached items and the remainder.
fn split_items(mut reply: &[u8]) -> (Vec<&[u8]>, &[u8]) {
    let mut items = Vec::new();
    while let Some(rest) = reply.strip_prefix(b"VALUE ") {
        let (line, following) = rest.split_at(memchr::memchr(b'\n', rest).expect("a complete line") + 1);
        items.push(line.trim_ascii_end());
        reply = following;
    }
    (items, reply)
}

/// Returns the length of the reply at the start of `input`, if it is complete.
fn reply_length(input: &[u8], is_memcached: bool) -> Option<usize> {
    if !is_memcached {
        return FrameScanner::default().advance(input).expect("the proxy should send RESP");
    }
    let mut end = 0;
    loop {
        let is_value = input[end..].starts_with(b"VALUE ");
        end += memchr::memchr(b'\n', &input[end..])? + 1;
        if !is_value {
            return Some(end);
        }
    }
}
