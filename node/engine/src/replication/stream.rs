//! The replication stream: the commands that change data, in order, as replicas are to run them.

use std::ops::Range;

use super::log::Log;
use super::records::is_record;
use super::tap::Tap;
use crate::resp::Args;

/// An allocation for more of a command than this is given up.
const GATHERED_KEPT_BYTES_MAX: usize = 64 << 10;

/// The replication stream of this node.
///
/// While a command runs, what it has to say is gathered; when it is over it goes into the log at once: SELECT if the
/// stream is in another database, and MULTI and EXEC around more than one command, so that replicas see all of a
/// command's effects or none.
#[derive(Debug, Default)]
pub struct Stream {
    pub log: Log,
    /// Whether the stream is needed: by a replica, the append-only file, or the backlog for replicas that will come
    /// back.
    wanted: bool,
    /// Whether replicas are among those.
    messages_wanted: bool,
    /// The database that the stream has selected; `None` when the next command has to select one.
    selected: Option<usize>,
    /// The same if a command goes into the log only; `None` while there is a tap.
    direct: Option<usize>,
    /// Takes some of the commands for another node.
    tap: Option<Box<Tap>>,
    /// What the running command says, in RESP.
    gathered: Vec<u8>,
    gathered_count: usize,
    /// Where in it there is what not every reader knows.
    records: Vec<Range<usize>>,
    depth: usize,
}

impl Stream {
    /// Whether commands have to be replicated at all; asked once a command.
    #[inline]
    pub fn is_wanted(&self) -> bool {
        self.wanted
    }

    /// Begin or stop replicating commands.
    pub fn set_wanted(&mut self, wanted: bool) {
        self.wanted = wanted;
    }

    /// Whether published messages are replicated: to replicas, which have subscribers; not to a file.
    #[inline]
    pub fn are_messages_wanted(&self) -> bool {
        self.messages_wanted
    }

    /// Begin or stop replicating published messages.
    pub fn set_messages_wanted(&mut self, wanted: bool) {
        self.messages_wanted = wanted;
    }

    /// The database that a reader of the whole stream is in; `None` if the next command selects one in any case.
    pub fn selected(&self) -> Option<usize> {
        self.selected
    }

    /// Have the next command select its database: what follows is read by someone who has not read what came before.
    pub fn forget_selected(&mut self) {
        (self.selected, self.direct) = (None, None);
    }

    /// Have some of the commands taken as well, from now on.
    pub fn open_tap(&mut self, tap: Tap) {
        (self.tap, self.direct) = (Some(Box::new(tap)), None);
    }

    /// Have none taken any more.
    pub fn close_tap(&mut self) {
        (self.tap, self.direct) = (None, self.selected);
    }

    /// What takes some of the commands.
    pub fn tap(&self) -> Option<&Tap> {
        self.tap.as_deref()
    }

    /// The same, to be changed.
    pub fn tap_mut(&mut self) -> Option<&mut Tap> {
        self.tap.as_deref_mut()
    }

    /// A number that changes whenever a command is added, even inside a transaction that is not in the log yet.
    #[inline]
    pub fn added_bytes(&self) -> u64 {
        self.log.end() + self.gathered.len() as u64
    }

    /// Whether no command, transaction or script is running, so that the log contains every change.
    #[inline]
    pub fn is_between_commands(&self) -> bool {
        self.depth == 0
    }

    /// A command begins, within another one or not.
    #[inline]
    pub fn begin(&mut self) {
        self.depth += 1;
    }

    /// Add a command that changed database `db`; to be called between `begin` and `end`.
    pub fn add<'a>(&mut self, db: usize, words: impl ExactSizeIterator<Item = &'a [u8]>) {
        self.select(db);
        let start = self.gathered.len();
        let mut words = words.peekable();
        let is_record = words.peek().is_some_and(|name| is_record(name));
        write_command(&mut self.gathered, words);
        if is_record {
            self.records.push(start..self.gathered.len());
        }
        self.added(start);
    }

    /// A command was gathered that begins at `start`.
    fn added(&mut self, start: usize) {
        self.gathered_count += 1;
        if let Some(tap) = &mut self.tap {
            tap.note(&self.gathered[start..]);
        }
    }

    fn select(&mut self, db: usize) {
        if self.selected != Some(db) {
            self.selected = Some(db);
            self.direct = self.selected.filter(|_| self.tap.is_none());
            let mut digits = itoa::Buffer::new();
            write_command(&mut self.gathered, [b"SELECT", digits.format(db).as_bytes()].into_iter());
        }
    }

    /// Add the command that began last as it came, and end it.
    #[inline]
    pub fn end_with(&mut self, db: usize, args: Args<'_>) {
        if self.depth == 1 && self.gathered_count == 0 && self.direct == Some(db) {
            self.depth = 0;
            self.log.append_with(command_bytes_max(args), |out| write_args(out, args));
            return;
        }
        self.select(db);
        let start = self.gathered.len();
        write_args(&mut self.gathered, args);
        self.added(start);
        self.end();
    }

    /// The command that began last is over; with the outermost one, what was gathered goes into the log.
    #[inline]
    pub fn end(&mut self) {
        self.depth -= 1;
        if self.depth == 0 && self.gathered_count > 0 {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let whole = self.gathered_count > 1;
        if whole {
            self.log.append(b"*1\r\n$5\r\nMULTI\r\n");
        }
        let start = self.log.end() as usize;
        for place in self.records.drain(..) {
            self.log.records.add((start + place.start) as u64..(start + place.end) as u64);
        }
        self.log.append(&self.gathered);
        if whole {
            self.log.append(b"*1\r\n$4\r\nEXEC\r\n");
        }
        self.gathered.clear();
        self.gathered.shrink_to(GATHERED_KEPT_BYTES_MAX);
        self.gathered_count = 0;
    }
}

/// Bytes that a command takes at most.
#[inline]
fn command_bytes_max(args: Args<'_>) -> usize {
    // The signs and digits around each argument, and those in front of all.
    const FRAME_BYTES_MAX: usize = 32;
    args.iter_from(0).map(|arg| arg.len() + FRAME_BYTES_MAX).sum::<usize>() + FRAME_BYTES_MAX
}

/// Write a command as it came.
#[inline]
fn write_args(out: &mut Vec<u8>, args: Args<'_>) {
    match args.as_sent() {
        Some(sent) => {
            write_number(out, b'*', args.len());
            write_number(out, b'$', args.get(0).len());
            out.extend_from_slice(sent);
            out.extend_from_slice(b"\r\n");
        }
        None => write_command(out, args.iter_from(0)),
    }
}

/// Write a command as a client sends it.
pub fn write_command<'a>(out: &mut Vec<u8>, words: impl ExactSizeIterator<Item = &'a [u8]>) {
    write_words_count(out, words.len());
    words.for_each(|word| write_word(out, word));
}

/// Write what a command begins with; so many words follow.
#[inline]
pub fn write_words_count(out: &mut Vec<u8>, count: usize) {
    write_number(out, b'*', count);
}

/// Write a word of a command.
#[inline]
pub fn write_word(out: &mut Vec<u8>, word: &[u8]) {
    write_number(out, b'$', word.len());
    out.extend_from_slice(word);
    out.extend_from_slice(b"\r\n");
}

#[inline]
fn write_number(out: &mut Vec<u8>, sign: u8, number: usize) {
    out.push(sign);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(stream: &mut Stream, db: usize, line: &str) {
        stream.add(db, line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
    }

    fn written(stream: &Stream) -> String {
        let bytes = stream.log.pieces_from(stream.log.start()).collect::<Vec<_>>().concat();
        let text = String::from_utf8(bytes).unwrap();
        let words = text.split("\r\n").filter(|line| !line.starts_with('$') && !line.is_empty());
        words.map(|word| if word.starts_with('*') { ";" } else { word }).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_command_stands_alone_and_several_stand_together() {
        let mut stream = Stream::default();
        stream.begin();
        add(&mut stream, 0, "SET a 1");
        stream.end();
        stream.begin();
        stream.end();
        stream.begin();
        for line in ["DEL b", "SET b 2"] {
            stream.begin();
            add(&mut stream, 0, line);
            stream.end();
        }
        stream.end();
        let expected = "; SELECT 0 ; SET a 1 ; MULTI ; DEL b ; SET b 2 ; EXEC";
        assert_eq!(written(&stream), expected);
    }

    #[test]
    fn the_database_is_selected_when_it_is_another_or_unknown() {
        let mut stream = Stream::default();
        for (db, forget) in [(3, false), (3, false), (4, false), (4, true)] {
            if forget {
                stream.forget_selected();
            }
            stream.begin();
            add(&mut stream, db, "DEL k");
            stream.end();
        }
        let expected = "; SELECT 3 ; DEL k ; DEL k ; SELECT 4 ; DEL k ; SELECT 4 ; DEL k";
        assert_eq!(written(&stream), expected);
    }
}
