//! Passes on the values of a large multi-key read as they arrive, so that flow control applies within one response.

use pycluster_resp::frames::FrameScanner;

use super::Client;
use super::completion::Completion;
use super::flow::REPLIES_BYTES_MAX;
use super::operation::State;
use crate::memcached;
use crate::redis::{self, Merge};

/// An array whose header has been written. Its elements come from the arrays that several operations return.
pub(crate) struct StreamedArray {
    /// The operation, counted from the group's first, that returns each remaining element.
    parts: std::vec::IntoIter<u16>,
    /// The offset of the next element in each operation's reply, or 0 before its first element.
    offsets: Vec<usize>,
}

impl Client {
    /// Writes the available beginning of the first group's response, if the response is large and can be split.
    #[inline]
    pub(super) fn stream_group(&mut self) {
        if self.batch.reply_bytes() > REPLIES_BYTES_MAX
            || matches!(self.batch.groups[0].completion, Completion::Streamed(_))
        {
            self.stream_large_group();
        }
    }

    /// Writes the elements that have arrived. A failure closes the connection, because the array has begun.
    pub(super) fn stream_array(&mut self, first: usize, array: &mut StreamedArray) {
        while let Some(part) = array.parts.as_slice().first().map(|part| usize::from(*part))
            && self.batch.operations[first + part].state == State::Done
        {
            let (reply, offset) = (self.batch.reply(first + part), &mut array.offsets[part]);
            if *offset == 0 && reply.starts_with(b"*") {
                *offset = memchr::memchr(b'\n', reply).map_or(0, |end| end + 1);
            }
            let scanned = FrameScanner::default().advance(&reply[*offset..]);
            let Some(length) = scanned.ok().flatten().filter(|_| *offset > 0) else {
                let cause = String::from_utf8_lossy(reply.trim_ascii_end()).into_owned();
                // The client would read the next response as the missing element.
                self.is_output_closed = true;
                return self
                    .abort(&format!("a part of its reply has failed after other parts were sent: {cause}"));
            };
            self.output.raw(&reply[*offset..*offset + length]);
            *offset += length;
            if *offset == reply.len() {
                self.batch.release_replies(first + part..first + part + 1);
            }
            array.parts.next();
        }
    }

    #[cold]
    fn stream_large_group(&mut self) {
        let Some(mut group) = self.batch.groups.pop_front() else { return };
        // A message must not arrive within the array.
        if self.subscriptions_mut().is_none()
            && let Completion::Redis(redis::Completion::Merge(Merge::ByKey(parts))) = &mut group.completion
        {
            self.output.array(parts.len());
            let array = StreamedArray {
                parts: std::mem::take(parts).into_iter(),
                offsets: vec![0; group.operations.len()],
            };
            group.completion = Completion::Streamed(Box::new(array));
        }
        match &mut group.completion {
            Completion::Streamed(array) => self.stream_array(group.operations.start, array),
            Completion::Memcached(memcached::Completion::Values) => {
                while self.batch.is_done_until(self.batch.head + 1)
                    && let Some(values) = memcached::values_of(self.batch.reply(self.batch.head))
                {
                    self.output.raw(values);
                    self.batch.release_replies(self.batch.head..self.batch.head + 1);
                    self.batch.head += 1;
                }
                group.operations.start = self.batch.head;
            }
            _ => {}
        }
        self.batch.groups.push_front(group);
    }
}
