//! The two-dimensional table of count-min sketches and top-k, in which an item has one cell in each row.

use pycluster_hashing::murmur2;

/// The maximum number of rows. Each row costs one hash per item.
pub const DEPTH_MAX: u64 = 1_024;

/// The dimensions of a table whose cells are stored row by row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grid {
    width: u32,
    depth: u32,
}

/// The dimension that is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GridError {
    Width,
    Depth,
}

impl Grid {
    /// Validates the dimensions.
    ///
    /// # Errors
    /// Fails if a dimension is 0, the width exceeds 32 bits, or the depth exceeds [`DEPTH_MAX`].
    pub fn new(width: u64, depth: u64) -> Result<Self, GridError> {
        let width = u32::try_from(width).ok().filter(|width| *width > 0).ok_or(GridError::Width)?;
        if !(1..=DEPTH_MAX).contains(&depth) {
            return Err(GridError::Depth);
        }
        Ok(Self { width, depth: depth as u32 })
    }

    pub fn width(self) -> u32 {
        self.width
    }

    pub fn depth(self) -> u32 {
        self.depth
    }

    pub fn cell_count(self) -> usize {
        self.width as usize * self.depth as usize
    }

    /// Returns the index of the item's cell in each row.
    #[inline]
    pub(crate) fn cells_of(self, item: &[u8]) -> impl Iterator<Item = usize> {
        (0..self.depth)
            .map(move |row| row as usize * self.width as usize + (murmur2(item, row) % self.width) as usize)
    }
}
