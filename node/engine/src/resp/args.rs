//! The arguments of a request, and the bytes they lie in.

use std::sync::Arc;

/// A client's words up to their first NUL, where Redis, written in C, takes them to end.
pub fn until_nul(words: &[u8]) -> &[u8] {
    memchr::memchr(0, words).map_or(words, |end| &words[..end])
}

/// Where an argument lies: in the input buffer, or in an allocation of its own.
#[derive(Clone, Debug, Default)]
pub struct Arg {
    pub(super) start: u32,
    pub(super) length: u32,
    pub(super) owned: Option<Arc<Vec<u8>>>,
}

/// The arguments of one command, its name first.
#[derive(Clone, Copy)]
pub struct Args<'a> {
    pub(super) buffer: &'a [u8],
    pub(super) args: &'a [Arg],
}

impl<'a> Args<'a> {
    /// Arguments that own their bytes, for commands that did not come off a wire.
    pub fn owned(args: &'a [Arg]) -> Self {
        Self { buffer: &[], args }
    }

    /// Number of arguments, the name included.
    #[inline]
    pub fn len(&self) -> usize {
        self.args.len()
    }

    /// True for the empty command, which no client can send.
    pub fn is_empty(&self) -> bool {
        self.args.is_empty()
    }

    /// Argument `index`; the empty string when there are fewer.
    #[inline]
    pub fn get(&self, index: usize) -> &'a [u8] {
        match self.args.get(index) {
            Some(Arg { owned: Some(bytes), .. }) => bytes,
            Some(arg) => &self.buffer[arg.start as usize..][..arg.length as usize],
            None => &[],
        }
    }

    /// The allocation of an argument that came in one of its own.
    #[inline]
    pub fn large(&self, index: usize) -> Option<&'a Arc<Vec<u8>>> {
        self.args.get(index)?.owned.as_ref()
    }

    /// All arguments from `first` on.
    pub fn iter_from(&self, first: usize) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let args = *self;
        (first.min(self.len())..self.len()).map(move |index| args.get(index))
    }

    /// The arguments from `first` on, as arguments of their own.
    pub fn skip(&self, first: usize) -> Args<'a> {
        Args { buffer: self.buffer, args: &self.args[first.min(self.args.len())..] }
    }

    /// The first arguments, as arguments of their own.
    pub fn first(&self, count: usize) -> Args<'a> {
        Args { buffer: self.buffer, args: &self.args[..count.min(self.args.len())] }
    }

    /// The bytes that a client sent from the first argument to the end of the last, if they are an array of bulk
    /// strings there, none of them in an allocation of its own.
    #[inline]
    pub fn as_sent(&self) -> Option<&'a [u8]> {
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
        // Words of a line may lie as far from each other.
        let is_array = others.is_empty() || sent[first.length as usize..].starts_with(b"\r\n$");
        let is_whole = self.args.iter().all(|arg| arg.owned.is_none());
        (is_array && is_whole).then_some(sent)
    }

    /// Bytes that the command takes as an array of bulk strings.
    pub fn wire_bytes(&self) -> u64 {
        let frame = |number: usize| itoa::Buffer::new().format(number).len() + "$\r\n".len();
        let args = self.iter_from(0).map(|arg| frame(arg.len()) + arg.len() + "\r\n".len());
        (frame(self.len()) + args.sum::<usize>()) as u64
    }

    /// False when the command takes less than `bytes` for sure; true when [`Args::wire_bytes`] has to decide.
    #[inline]
    pub fn may_take(&self, bytes: u64) -> bool {
        self.buffer.len() as u64 >= bytes || self.args.iter().any(|arg| arg.owned.is_some())
    }

    /// The name and one of the arguments, as a command of their own.
    pub fn name_with(&self, index: usize) -> [Arg; 2] {
        [0, index].map(|index| self.args.get(index).cloned().unwrap_or_default())
    }

    /// The first three arguments, with `name` instead of the first.
    #[inline]
    pub fn with_name(&self, name: &Arg) -> [Arg; 3] {
        let arg = |index: usize| self.args.get(index).cloned().unwrap_or_default();
        [name.clone(), arg(1), arg(2)]
    }

    /// The first arguments, with another key in the place of the first one behind the name.
    pub fn with_key(&self, key: Vec<u8>, count: usize) -> Vec<Arg> {
        let mut args = self.first(count).args.to_vec();
        if let Some(place) = args.get_mut(1) {
            *place = Arg::from(key);
        }
        args
    }

    /// Other arguments that lie in the same bytes.
    pub fn replaced<'b>(&self, args: &'b [Arg]) -> Args<'b>
    where
        'a: 'b,
    {
        Args { buffer: self.buffer, args }
    }

    /// Copies of all arguments.
    pub fn to_vec(&self) -> Vec<Vec<u8>> {
        self.iter_from(0).map(<[u8]>::to_vec).collect()
    }
}

impl From<Vec<u8>> for Arg {
    fn from(bytes: Vec<u8>) -> Self {
        Self { start: 0, length: 0, owned: Some(Arc::new(bytes)) }
    }
}
