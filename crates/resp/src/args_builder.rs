//! Builds a command one argument at a time.

use std::sync::Arc;

use super::args::{Arg, Args};

/// Arguments of at least this size get their own allocation, which the keyspace can take over without
/// copying.
const LARGE_ARG_BYTES_MIN: usize = 32 << 10;

/// A reusable buffer for the arguments of one command.
///
/// The arguments are laid out in RESP format, so that they can be replicated with a single copy.
#[derive(Debug, Default)]
pub struct ArgsBuilder {
    bytes: Vec<u8>,
    args: Vec<Arg>,
}

impl ArgsBuilder {
    /// Starts a new command.
    #[inline]
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.args.clear();
    }

    /// Appends an argument.
    #[inline]
    pub fn push(&mut self, arg: &[u8]) {
        if arg.len() >= LARGE_ARG_BYTES_MIN || self.bytes.len() + arg.len() > u32::MAX as usize {
            self.args.push(Arg::from(arg.to_vec()));
            return;
        }
        if !self.args.is_empty() {
            self.bytes.extend_from_slice(b"\r\n$");
            self.bytes.extend_from_slice(itoa::Buffer::new().format(arg.len()).as_bytes());
            self.bytes.extend_from_slice(b"\r\n");
        }
        let start = self.bytes.len() as u32;
        self.bytes.extend_from_slice(arg);
        self.args.push(Arg { start, length: arg.len() as u32, owned: None });
    }

    /// Returns the arguments added so far.
    #[inline]
    pub fn args(&self) -> Args<'_> {
        Args { buffer: &self.bytes, args: &self.args }
    }

    /// Returns the bytes allocated for the arguments.
    pub fn capacity_bytes(&self) -> usize {
        let owned =
            self.args.iter().filter_map(|arg| arg.owned.as_ref()).map(|owned| Arc::as_ref(owned).len());
        self.bytes.capacity() + self.args.capacity() * size_of::<Arg>() + owned.sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_stored_in_resp_format_unless_one_is_large() {
        let mut builder = ArgsBuilder::default();
        for arg in ["SET", "key", ""] {
            builder.push(arg.as_bytes());
        }
        assert_eq!(builder.args().raw_bytes(), Some(&b"SET\r\n$3\r\nkey\r\n$0\r\n"[..]));
        builder.clear();
        let large = vec![b'x'; LARGE_ARG_BYTES_MIN];
        for arg in [&b"SET"[..], b"key", &large] {
            builder.push(arg);
        }
        assert_eq!(builder.args().to_vec(), [b"SET".to_vec(), b"key".to_vec(), large.clone()]);
        assert!(builder.args().raw_bytes().is_none() && builder.args().large_arg(2).is_some());
    }
}
