//! The size limit of list nodes (`list-max-listpack-size`).

/// The byte limit of a node when the setting limits the element count. Only a single-element node may exceed
/// it.
const COUNTED_NODE_BYTES_MAX: usize = 8192;

/// The size of a listpack's header and terminator.
pub(crate) const LISTPACK_OVERHEAD_BYTES: usize = 7;

/// Redis's upper estimate of the overhead of one listpack entry.
const ENTRY_OVERHEAD_BYTES: usize = 8;

/// The node size limit, encoded as in `list-max-listpack-size`: a positive element count, or -1 to -5 for 4
/// to 64 KiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fill(i32);

impl Fill {
    /// The default, 8 KiB.
    pub const DEFAULT: Fill = Fill(-2);

    /// Creates the limit from the value of the setting.
    pub fn new(setting: i64) -> Self {
        Self(setting.clamp(-5, i64::from(i16::MAX)) as i32)
    }

    /// Returns the maximum node size in bytes, if the limit is a size.
    #[inline]
    fn bytes_max(self) -> Option<usize> {
        (self.0 < 0).then(|| 2048 << self.0.unsigned_abs())
    }

    /// Returns the maximum number of elements in a node. Only meaningful if the limit is a count.
    #[inline]
    fn count_max(self) -> usize {
        self.0.max(1) as usize
    }

    /// Returns true if a listpack with this size and element count exceeds the limit.
    #[inline]
    pub fn is_exceeded(self, listpack_bytes: usize, count: usize) -> bool {
        match self.bytes_max() {
            Some(bytes_max) => listpack_bytes > bytes_max,
            None => listpack_bytes > COUNTED_NODE_BYTES_MAX || count > self.count_max(),
        }
    }

    /// Returns true if an element of this length needs a node of its own (a plain node).
    #[inline]
    pub(crate) fn is_large_element(self, length: usize) -> bool {
        length > self.bytes_max().unwrap_or(COUNTED_NODE_BYTES_MAX)
    }

    /// Returns true if a node can take another element of this length, by Redis's conservative estimate.
    #[inline]
    pub(crate) fn allows_insert(self, listpack_bytes: usize, count: usize, length: usize) -> bool {
        !self.is_large_element(length)
            && !self.is_exceeded(listpack_bytes + length + ENTRY_OVERHEAD_BYTES, count + 1)
    }

    /// Returns true if a single-node list has shrunk to half the limit, so that it converts back to
    /// `listpack`.
    #[inline]
    pub(crate) fn fits_half_limit(self, listpack_bytes: usize, count: usize) -> bool {
        match self.bytes_max() {
            Some(bytes_max) => listpack_bytes <= bytes_max / 2,
            None => count <= self.count_max() / 2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_size_limit_is_bytes_if_negative_and_elements_if_positive() {
        assert!(!Fill::DEFAULT.is_exceeded(8192, 8000) && Fill::DEFAULT.is_exceeded(8193, 1));
        assert!(!Fill::new(-1).is_exceeded(4096, 1) && Fill::new(-1).is_exceeded(4097, 1));
        assert!(!Fill::new(-5).is_large_element(65_536) && Fill::new(-5).is_large_element(65_537));
        assert!(!Fill::new(128).is_exceeded(8192, 128) && Fill::new(128).is_exceeded(100, 129));
        assert!(Fill::new(128).is_large_element(8193) && Fill::new(0).is_exceeded(10, 2));
        assert_eq!(Fill::new(-9), Fill::new(-5));
    }
}
