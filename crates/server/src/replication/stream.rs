//! The replication stream: write commands in the order in which replicas must execute them.

use std::ops::Range;

use pycluster_resp::Args;

use super::extended_commands::Fallback;
use super::log::Log;
use super::tap::Tap;

/// The command buffer is shrunk to this capacity after each flush.
const BUFFER_RETAINED_BYTES_MAX: usize = 64 << 10;

/// The replication stream of this node.
///
/// A running command's effects are buffered, and appended to the log atomically when it ends. SELECT is added
/// if the database changes. Multiple commands are wrapped in MULTI and EXEC, so that replicas see all of a
/// command's effects or none.
#[derive(Debug, Default)]
pub struct Stream {
    pub log: Log,
    /// The number of the keyspace's pending effects that are already in the stream.
    pub(crate) effects_replicated: usize,
    /// Whether the stream has a consumer: a replica, the AOF or the backlog.
    wanted: bool,
    /// Whether the consumers include replicas, which also need published messages.
    messages_wanted: bool,
    /// The database selected in the stream, or `None` if the next command must emit SELECT.
    selected: Option<usize>,
    /// Equal to `selected`, but `None` while there is a tap. Enables the fast path that writes straight to
    /// the log.
    fast_path_db: Option<usize>,
    /// Copies the commands for migrating slots.
    tap: Option<Box<Tap>>,
    /// The RESP-encoded effects of the running command.
    buffer: Vec<u8>,
    buffered_count: usize,
    /// The ranges of `buffer` that hold commands that not every reader supports.
    extended_ranges: Vec<(Range<usize>, Fallback)>,
    depth: usize,
    /// A reusable buffer for [`Stream::add_echo`].
    message: Vec<u8>,
}

impl Stream {
    /// Returns whether commands must be replicated. Checked once per command.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.wanted
    }

    /// Enables or disables the stream.
    pub(crate) fn set_enabled(&mut self, wanted: bool) {
        self.wanted = wanted;
    }

    /// Returns whether published messages are replicated. Replicas need them for their subscribers, but the
    /// AOF does not.
    #[inline]
    pub fn replicates_pubsub(&self) -> bool {
        self.messages_wanted
    }

    /// Enables or disables the replication of published messages.
    pub fn set_replicates_pubsub(&mut self, wanted: bool) {
        self.messages_wanted = wanted;
    }

    /// Returns the database selected in the stream, or `None` if the next command will emit SELECT.
    pub(crate) fn selected_db(&self) -> Option<usize> {
        self.selected
    }

    /// Forces a SELECT before the next command, for a reader that starts at the current offset.
    pub fn force_select(&mut self) {
        (self.selected, self.fast_path_db) = (None, None);
    }

    /// Installs a tap, which sees all subsequent commands.
    pub fn open_tap(&mut self, tap: Tap) {
        (self.tap, self.fast_path_db) = (Some(Box::new(tap)), None);
    }

    /// Removes the tap.
    pub(crate) fn close_tap(&mut self) {
        (self.tap, self.fast_path_db) = (None, self.selected);
    }

    /// Returns the tap, if one is installed.
    pub fn tap(&self) -> Option<&Tap> {
        self.tap.as_deref()
    }

    /// Mutable version of [`Stream::tap`].
    pub fn tap_mut(&mut self) -> Option<&mut Tap> {
        self.tap.as_deref_mut()
    }

    /// Returns a counter that changes whenever a command is added, even inside a transaction that is not in
    /// the log yet.
    #[inline]
    pub fn added_bytes(&self) -> u64 {
        self.log.end() + self.buffer.len() as u64
    }

    /// Returns whether no command, transaction or script is running, so that the log contains every change.
    #[inline]
    pub(crate) fn is_between_commands(&self) -> bool {
        self.depth == 0
    }

    /// Marks the start of a command. Calls may nest.
    #[inline]
    pub fn begin_command(&mut self) {
        self.depth += 1;
    }

    /// Adds a command that changed database `db`. Must be called between `begin_command` and `end`.
    pub fn add<'a>(&mut self, db: usize, args: impl ExactSizeIterator<Item = &'a [u8]>) {
        self.select(db);
        let start = self.buffer.len();
        let mut args = args.peekable();
        let fallback = args.peek().and_then(|name| Fallback::of(name));
        write_command(&mut self.buffer, args);
        if let Some(fallback) = fallback {
            self.extended_ranges.push((start..self.buffer.len(), fallback));
        }
        self.on_command_buffered(db, start);
    }

    /// Adds an ECHO whose argument `encode` writes. It carries state that other servers must ignore.
    #[inline]
    pub fn add_echo(&mut self, db: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        encode(&mut self.message);
        self.select(db);
        let start = self.buffer.len();
        self.buffer.extend_from_slice(b"*2\r\n$4\r\nECHO\r\n");
        write_bulk(&mut self.buffer, &self.message);
        self.message.clear();
        self.message.shrink_to(BUFFER_RETAINED_BYTES_MAX);
        self.on_command_buffered(db, start);
    }

    /// Adds a command that carries no data to the current command's entries. A slot export omits it.
    pub(crate) fn add_control_command(&mut self, args: &[&[u8]]) {
        write_command(&mut self.buffer, args.iter().copied());
        self.buffered_count += 1;
    }

    /// Counts the command buffered at `start` and passes it to the tap.
    fn on_command_buffered(&mut self, db: usize, start: usize) {
        self.buffered_count += 1;
        if let Some(tap) = &mut self.tap {
            tap.capture(db, &self.buffer[start..]);
        }
    }

    fn select(&mut self, db: usize) {
        if self.selected != Some(db) {
            self.selected = Some(db);
            self.fast_path_db = self.selected.filter(|_| self.tap.is_none());
            let mut digits = itoa::Buffer::new();
            write_command(&mut self.buffer, [b"SELECT", digits.format(db).as_bytes()].into_iter());
        }
    }

    /// Adds the innermost running command verbatim, and ends it.
    #[inline]
    pub fn end_command_verbatim(&mut self, db: usize, args: Args<'_>) {
        if self.depth == 1 && self.buffered_count == 0 && self.fast_path_db == Some(db) {
            self.depth = 0;
            self.log.append_with(command_bytes_max(args), |out| write_args(out, args));
            return;
        }
        self.select(db);
        let start = self.buffer.len();
        write_args(&mut self.buffer, args);
        self.on_command_buffered(db, start);
        self.end_command();
    }

    /// Marks the end of the innermost running command. The outermost one flushes the buffer to the log.
    #[inline]
    pub fn end_command(&mut self) {
        self.depth -= 1;
        if self.depth == 0 && self.buffered_count > 0 {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let needs_multi = self.buffered_count > 1;
        if needs_multi {
            self.log.append(b"*1\r\n$5\r\nMULTI\r\n");
        }
        let start = self.log.end() as usize;
        for (range, fallback) in self.extended_ranges.drain(..) {
            self.log
                .extended_commands
                .add((start + range.start) as u64..(start + range.end) as u64, fallback);
        }
        self.log.append_from(&mut self.buffer);
        if needs_multi {
            self.log.append(b"*1\r\n$4\r\nEXEC\r\n");
        }
        self.buffer.shrink_to(BUFFER_RETAINED_BYTES_MAX);
        self.buffered_count = 0;
    }
}

/// Returns an upper bound on the encoded size of a command.
#[inline]
fn command_bytes_max(args: Args<'_>) -> usize {
    // The RESP framing of one argument, or of the array header.
    const FRAME_BYTES_MAX: usize = 32;
    args.iter_from(0).map(|arg| arg.len() + FRAME_BYTES_MAX).sum::<usize>() + FRAME_BYTES_MAX
}

/// Encodes a command, reusing the bytes that the client sent if possible.
#[inline]
fn write_args(out: &mut Vec<u8>, args: Args<'_>) {
    match args.raw_bytes() {
        Some(sent) => {
            write_number(out, b'*', args.len());
            write_number(out, b'$', args.get(0).len());
            out.extend_from_slice(sent);
            out.extend_from_slice(b"\r\n");
        }
        None => write_command(out, args.iter_from(0)),
    }
}

/// Encodes a command as a RESP array of bulk strings.
pub fn write_command<'a>(out: &mut Vec<u8>, args: impl ExactSizeIterator<Item = &'a [u8]>) {
    write_array_header(out, args.len());
    args.for_each(|arg| write_bulk(out, arg));
}

/// Encodes the array header of a command with `count` arguments.
#[inline]
pub(crate) fn write_array_header(out: &mut Vec<u8>, count: usize) {
    write_number(out, b'*', count);
}

/// Encodes one argument as a bulk string.
#[inline]
pub(crate) fn write_bulk(out: &mut Vec<u8>, arg: &[u8]) {
    write_number(out, b'$', arg.len());
    if out.capacity() - out.len() < arg.len() {
        // Without a margin, the bytes after a large value would double the buffer and copy the value.
        out.reserve(arg.len() + arg.len() / 64);
    }
    out.extend_from_slice(arg);
    out.extend_from_slice(b"\r\n");
}

#[inline]
fn write_number(out: &mut Vec<u8>, type_byte: u8, number: usize) {
    out.push(type_byte);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(stream: &mut Stream, db: usize, line: &str) {
        stream.add(db, line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
    }

    fn stream_text(stream: &Stream) -> String {
        let bytes = stream.log.chunks_from(stream.log.start()).collect::<Vec<_>>().concat();
        let text = String::from_utf8(bytes).unwrap();
        let args = text.split("\r\n").filter(|line| !line.starts_with('$') && !line.is_empty());
        args.map(|arg| if arg.starts_with('*') { ";" } else { arg }).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn multiple_effects_are_wrapped_in_multi_exec() {
        let mut stream = Stream::default();
        stream.begin_command();
        add(&mut stream, 0, "SET a 1");
        stream.end_command();
        stream.begin_command();
        stream.end_command();
        stream.begin_command();
        for line in ["DEL b", "SET b 2"] {
            stream.begin_command();
            add(&mut stream, 0, line);
            stream.end_command();
        }
        stream.end_command();
        let expected = "; SELECT 0 ; SET a 1 ; MULTI ; DEL b ; SET b 2 ; EXEC";
        assert_eq!(stream_text(&stream), expected);
    }

    #[test]
    fn select_is_emitted_when_the_database_changes_or_is_unknown() {
        let mut stream = Stream::default();
        for (db, forget) in [(3, false), (3, false), (4, false), (4, true)] {
            if forget {
                stream.force_select();
            }
            stream.begin_command();
            add(&mut stream, db, "DEL k");
            stream.end_command();
        }
        let expected = "; SELECT 3 ; DEL k ; DEL k ; SELECT 4 ; DEL k ; SELECT 4 ; DEL k";
        assert_eq!(stream_text(&stream), expected);
    }
}
