//! A request's arguments, as views into the input buffer.

use std::sync::Arc;

/// Truncates a client's string at its first NUL, as Redis's C string handling does.
pub fn truncate_at_nul(text: &[u8]) -> &[u8] {
    memchr::memchr(0, text).map_or(text, |end| &text[..end])
}

/// One argument: either a range of the input buffer or a separate allocation.
#[derive(Clone, Debug, Default)]
pub struct Arg {
    pub(super) start: u32,
    pub(super) length: u32,
    pub(super) owned: Option<Arc<Vec<u8>>>,
}

/// The arguments of one command, starting with its name.
#[derive(Clone, Copy)]
pub struct Args<'a> {
    pub(super) buffer: &'a [u8],
    pub(super) args: &'a [Arg],
}

impl<'a> Args<'a> {
    /// Wraps arguments that own their bytes, for commands that were not parsed from a connection.
    pub fn from_owned(args: &'a [Arg]) -> Self {
        Self { buffer: &[], args }
    }

    /// Returns the number of arguments, including the command name.
    #[inline]
    pub fn len(&self) -> usize {
        self.args.len()
    }

    /// Returns whether there are no arguments, not even a command name.
    pub fn is_empty(&self) -> bool {
        self.args.is_empty()
    }

    /// Returns argument `index`, or an empty slice if it does not exist.
    #[inline]
    pub fn get(&self, index: usize) -> &'a [u8] {
        match self.args.get(index) {
            Some(Arg { owned: Some(bytes), .. }) => bytes,
            Some(arg) => &self.buffer[arg.start as usize..][..arg.length as usize],
            None => &[],
        }
    }

    /// Returns the allocation of argument `index`, if the argument has its own allocation.
    #[inline]
    pub fn large_arg(&self, index: usize) -> Option<&'a Arc<Vec<u8>>> {
        self.args.get(index)?.owned.as_ref()
    }

    /// Iterates over the arguments from index `first`.
    pub fn iter_from(&self, first: usize) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let args = *self;
        (first.min(self.len())..self.len()).map(move |index| args.get(index))
    }

    /// Returns a view of the arguments from index `first`.
    pub fn skip(&self, first: usize) -> Args<'a> {
        Args { buffer: self.buffer, args: &self.args[first.min(self.args.len())..] }
    }

    /// Returns a view of the first `count` arguments.
    pub fn first_n(&self, count: usize) -> Args<'a> {
        Args { buffer: self.buffer, args: &self.args[..count.min(self.args.len())] }
    }

    /// Returns the raw RESP bytes from the first argument to the end of the last. Returns `None` unless they
    /// are consecutive bulk strings in the input buffer.
    #[inline]
    pub fn raw_bytes(&self) -> Option<&'a [u8]> {
        let (first, others) = self.args.split_first()?;
        let mut end = first.start as usize + first.length as usize;
        for arg in others {
            let digits = arg.length.checked_ilog10().unwrap_or_default() as usize + 1;
            if arg.start as usize != end + "\r\n$".len() + digits + "\r\n".len() {
                return None;
            }
            end = arg.start as usize + arg.length as usize;
        }
        let sent = self.buffer.get(first.start as usize..end)?;
        // The gaps alone prove nothing: the arguments of a text line could be the same distance apart.
        let is_array = others.is_empty() || sent[first.length as usize..].starts_with(b"\r\n$");
        let is_all_in_buffer = self.args.iter().all(|arg| arg.owned.is_none());
        (is_array && is_all_in_buffer).then_some(sent)
    }

    /// Returns the command's size when encoded as an array of bulk strings.
    pub fn wire_bytes(&self) -> u64 {
        let frame = |number: usize| itoa::Buffer::new().format(number).len() + "$\r\n".len();
        let args = self.iter_from(0).map(|arg| frame(arg.len()) + arg.len() + "\r\n".len());
        (frame(self.len()) + args.sum::<usize>()) as u64
    }

    /// Returns false if the command is certainly smaller than `bytes`. Otherwise [`Args::wire_bytes`] gives
    /// the exact size.
    #[inline]
    pub fn may_reach_size(&self, bytes: u64) -> bool {
        self.buffer.len() as u64 >= bytes || self.args.iter().any(|arg| arg.owned.is_some())
    }

    /// Returns the command name and argument `index` as a two-argument command.
    pub fn name_and_arg(&self, index: usize) -> [Arg; 2] {
        [0, index].map(|index| self.args.get(index).cloned().unwrap_or_default())
    }

    /// Returns the first three arguments, with the command name replaced by `name`.
    #[inline]
    pub fn with_name(&self, name: &Arg) -> [Arg; 3] {
        let arg = |index: usize| self.args.get(index).cloned().unwrap_or_default();
        [name.clone(), arg(1), arg(2)]
    }

    /// Returns the first `count` arguments, with argument 1 replaced by `key`.
    pub fn with_key(&self, key: Vec<u8>, count: usize) -> Vec<Arg> {
        let mut args = self.first_n(count).args.to_vec();
        if let Some(arg) = args.get_mut(1) {
            *arg = Arg::from(key);
        }
        args
    }

    /// Returns a view of other arguments that refer to the same buffer.
    pub fn with_args<'b>(&self, args: &'b [Arg]) -> Args<'b>
    where
        'a: 'b,
    {
        Args { buffer: self.buffer, args }
    }

    /// Copies all arguments into owned vectors.
    pub fn to_vec(&self) -> Vec<Vec<u8>> {
        self.iter_from(0).map(<[u8]>::to_vec).collect()
    }
}

impl From<Vec<u8>> for Arg {
    fn from(bytes: Vec<u8>) -> Self {
        Self { start: 0, length: 0, owned: Some(Arc::new(bytes)) }
    }
}
