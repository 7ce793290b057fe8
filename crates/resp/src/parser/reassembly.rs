//! Rebuilds the bytes of an incomplete request, so that another parser can continue it.

use super::Parser;

impl Parser {
    /// Returns whether [`Parser::reassemble`] can rebuild the current request. It cannot if bytes have been
    /// discarded, or if only the terminator of a large memcached value is missing.
    pub fn can_reassemble(&self) -> bool {
        let is_complete = |large: &Vec<u8>| Some(large.len() as u64) == self.bulk_bytes;
        !self.is_truncated() && (self.remaining.is_some() || !self.large.as_ref().is_some_and(is_complete))
    }

    /// Returns `bytes`, the input that follows the last complete request, with the large arguments put back.
    pub fn reassemble(&self, bytes: &[u8]) -> Vec<u8> {
        if self.received_bytes() == 0 {
            return bytes.to_vec();
        }
        let (parsed, rest) = bytes.split_at(self.cursor);
        let large = self.large.as_deref().unwrap_or_default();
        let Some(remaining) = self.remaining else { return [parsed, large, rest].concat() };
        let mut request = format!("*{}\r\n", self.args.len() + remaining as usize).into_bytes();
        for arg in self.args(bytes).iter_from(0) {
            request.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
            request.extend_from_slice(arg);
            request.extend_from_slice(b"\r\n");
        }
        let header = self.bulk_bytes.map(|length| format!("${length}\r\n")).unwrap_or_default();
        [&request[..], header.as_bytes(), large, rest].concat()
    }
}
