//! Stores the arguments of queued commands, copied out of the input buffer.

use super::args::{Arg, Args};

/// An arena that holds the arguments of any number of commands in few allocations.
#[derive(Debug, Default)]
pub struct ArgStore {
    bytes: Vec<u8>,
    args: Vec<Arg>,
    /// The total size of the arguments that have their own allocations. Those are shared rather than copied.
    owned_bytes: usize,
}

/// A handle to one command in an [`ArgStore`].
#[derive(Clone, Copy, Debug)]
pub struct StoredArgs {
    bytes_at: usize,
    first: usize,
    count: usize,
}

impl ArgStore {
    /// Stores a command's arguments and returns a handle to them.
    #[inline]
    pub fn push(&mut self, args: Args<'_>) -> StoredArgs {
        let stored =
            StoredArgs { bytes_at: self.bytes.len(), first: self.args.len(), count: args.args.len() };
        // The arguments are nearly contiguous in the buffer, so a single copy covers them all.
        let mut in_buffer = args.args.iter().filter(|arg| arg.owned.is_none());
        let first = in_buffer.next();
        let start = first.map_or(0, |arg| arg.start);
        let end = in_buffer.next_back().or(first).map_or(0, |arg| arg.start + arg.length);
        self.bytes.extend_from_slice(&args.buffer[start as usize..end as usize]);
        self.args.extend(args.args.iter().map(|arg| match &arg.owned {
            None => Arg { start: arg.start - start, ..arg.clone() },
            Some(_) => arg.clone(),
        }));
        self.owned_bytes +=
            args.args.iter().filter_map(|arg| arg.owned.as_ref()).map(|owned| owned.len()).sum::<usize>();
        stored
    }

    /// Returns the arguments of a stored command.
    #[inline]
    pub fn get(&self, stored: StoredArgs) -> Args<'_> {
        Args {
            buffer: &self.bytes[stored.bytes_at..],
            args: &self.args[stored.first..stored.first + stored.count],
        }
    }

    /// Removes all commands but keeps the allocations.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.args.clear();
        self.owned_bytes = 0;
    }

    /// Returns the bytes in use for the arguments.
    #[inline]
    pub fn len_bytes(&self) -> usize {
        self.bytes.len() + self.owned_bytes + self.args.len() * size_of::<Arg>()
    }

    /// Returns the total size of the arguments that have their own allocations.
    pub fn owned_bytes(&self) -> usize {
        self.owned_bytes
    }

    /// Returns the arena's allocated size, excluding arguments that have their own allocations.
    pub fn capacity_bytes(&self) -> usize {
        self.bytes.capacity() + self.args.capacity() * size_of::<Arg>()
    }
}

#[cfg(test)]
mod tests {
    use super::super::parser::{Parser, Progress, RequestLimits};
    use super::*;

    #[test]
    fn stored_arguments_round_trip_for_array_inline_and_large_requests() {
        let large = "x".repeat(40_000);
        let mut store = ArgStore::default();
        let mut stored = Vec::new();
        for input in [
            "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$0\r\n\r\n".to_owned(),
            "PING hello\r\n".to_owned(),
            format!("*3\r\n$3\r\nSET\r\n$40000\r\n{large}\r\n$1\r\nb\r\n"),
            "*1\r\n$0\r\n\r\n".to_owned(),
        ] {
            let mut parser = Parser::default();
            assert!(matches!(
                parser.advance(input.as_bytes(), &RequestLimits::default()),
                Ok(Progress::Complete { .. })
            ));
            stored.push(store.push(parser.args(input.as_bytes())));
        }
        let words: Vec<Vec<Vec<u8>>> = stored.iter().map(|stored| store.get(*stored).to_vec()).collect();
        let expected: [&[&str]; 4] = [&["SET", "a", ""], &["PING", "hello"], &["SET", &large, "b"], &[""]];
        for (words, expected) in words.iter().zip(expected) {
            assert_eq!(words, &expected.iter().map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>());
        }
        assert!(store.len_bytes() > 40_000);
        store.clear();
        assert_eq!(store.len_bytes(), 0);
    }
}
