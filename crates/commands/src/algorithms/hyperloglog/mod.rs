//! HyperLogLog: estimates the number of distinct elements in little memory.
//!
//! A HyperLogLog is a string in Redis's layout: `HYLL`, the encoding (0 dense, 1 sparse), three unused bytes,
//! the cached cardinality (eight bytes, little endian; the highest bit marks it as stale), and 16,384
//! registers. Each register holds the longest run of zeros in its elements' hashes, plus one.

mod dense;
mod estimate;
mod self_test;
mod sparse;

use pycluster_hashing::murmur64a;

pub(crate) use self_test::self_test;

const REGISTER_COUNT: usize = 1 << INDEX_BITS;
/// Number of hash bits that select the register.
const INDEX_BITS: usize = 14;
/// Number of hash bits in which the run of zeros is counted.
const HASH_BITS: usize = 64 - INDEX_BITS;
/// The largest value that a register can hold.
const VALUE_MAX: u8 = 63;

const SEED: u64 = 0xadc8_3b19;
const MAGIC: &[u8] = b"HYLL";
const HEADER_BYTES: usize = 16;
const ENCODING_OFFSET: usize = 4;
const COUNT_OFFSET: usize = 8;
/// The flag in the header's last byte that marks the cached cardinality as stale.
const STALE_CACHE_FLAG: u8 = 0x80;
const DENSE_BYTES: usize = HEADER_BYTES + dense::PACKED_BYTES;

/// The encoding of the registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Dense = 0,
    Sparse = 1,
}

/// The register data is invalid for the encoding in the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CorruptHll;

/// All registers, unpacked to one byte each.
pub(crate) type Registers = [u8; REGISTER_COUNT];

/// Returns the encoding of a HyperLogLog, or `None` if `bytes` is not one.
pub(crate) fn encoding(bytes: &[u8]) -> Option<Encoding> {
    if bytes.len() < HEADER_BYTES || !bytes.starts_with(MAGIC) {
        return None;
    }
    match bytes[ENCODING_OFFSET] {
        0 if bytes.len() == DENSE_BYTES => Some(Encoding::Dense),
        1 => Some(Encoding::Sparse),
        _ => None,
    }
}

/// Returns an empty HyperLogLog.
pub(crate) fn empty() -> Vec<u8> {
    let mut bytes = header(Encoding::Sparse);
    bytes.extend(sparse::encode_all_zeros());
    bytes
}

fn header(encoding: Encoding) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.push(encoding as u8);
    bytes.resize(HEADER_BYTES, 0);
    bytes
}

/// Returns the cached cardinality, unless it is stale.
pub(crate) fn cached_count(bytes: &[u8]) -> Option<u64> {
    let count =
        bytes[COUNT_OFFSET..HEADER_BYTES].try_into().expect("the cached cardinality is eight bytes long");
    (bytes[HEADER_BYTES - 1] & STALE_CACHE_FLAG == 0).then(|| u64::from_le_bytes(count))
}

/// Caches the cardinality in the header.
pub(crate) fn set_cached_count(bytes: &mut [u8], count: u64) {
    bytes[COUNT_OFFSET..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
}

/// Marks the cached cardinality as stale.
pub(crate) fn invalidate_cached_count(bytes: &mut [u8]) {
    bytes[HEADER_BYTES - 1] |= STALE_CACHE_FLAG;
}

/// Estimates the cardinality.
pub(crate) fn count(bytes: &[u8]) -> Result<u64, CorruptHll> {
    let registers = &bytes[HEADER_BYTES..];
    let histogram = match bytes[ENCODING_OFFSET] {
        0 => dense::histogram(registers),
        _ => sparse::histogram(registers)?,
    };
    Ok(estimate::estimate(&histogram))
}

/// Hashes an element into its register index and register value.
fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur64a(element, SEED);
    let rest = hash >> INDEX_BITS | 1 << HASH_BITS;
    (hash as usize % REGISTER_COUNT, rest.trailing_zeros() as u8 + 1)
}

/// Adds an element to a dense HyperLogLog. Returns whether a register changed.
pub(crate) fn add_dense(bytes: &mut [u8], element: &[u8]) -> bool {
    let (index, value) = register_of(element);
    dense::raise_register(&mut bytes[HEADER_BYTES..], index, value)
}

/// Adds an element to a HyperLogLog in either encoding and returns whether a register changed. A sparse
/// HyperLogLog is converted to dense if it would exceed `sparse_bytes_max`.
pub(crate) fn add(bytes: &mut Vec<u8>, element: &[u8], sparse_bytes_max: usize) -> Result<bool, CorruptHll> {
    let (index, value) = register_of(element);
    raise_register(bytes, index, value, sparse_bytes_max)
}

fn raise_register(
    bytes: &mut Vec<u8>,
    index: usize,
    value: u8,
    sparse_bytes_max: usize,
) -> Result<bool, CorruptHll> {
    if bytes[ENCODING_OFFSET] == Encoding::Dense as u8 {
        return Ok(dense::raise_register(&mut bytes[HEADER_BYTES..], index, value));
    }
    match sparse::raise_register(bytes, HEADER_BYTES, index, value, sparse_bytes_max)? {
        sparse::RaiseResult::Raised => {
            invalidate_cached_count(bytes);
            Ok(true)
        }
        sparse::RaiseResult::Unchanged => Ok(false),
        sparse::RaiseResult::NeedsDense => {
            make_dense(bytes)?;
            Ok(dense::raise_register(&mut bytes[HEADER_BYTES..], index, value))
        }
    }
}

/// Unpacks all registers.
pub(crate) fn unpack_registers(bytes: &[u8]) -> Result<Box<Registers>, CorruptHll> {
    let mut union = Union::default();
    union.add(bytes)?;
    Ok(union.registers)
}

/// Formats the runs of a sparse HyperLogLog, even if it is corrupt: `z:` and `Z:` for short and long runs of
/// zeros, `v:value,length` for other values.
pub(crate) fn format_runs(bytes: &[u8]) -> String {
    sparse::format_runs(&bytes[HEADER_BYTES..])
}

/// Converts a HyperLogLog to the dense encoding.
pub(crate) fn make_dense(bytes: &mut Vec<u8>) -> Result<(), CorruptHll> {
    if bytes[ENCODING_OFFSET] == Encoding::Dense as u8 {
        return Ok(());
    }
    let mut registers = [0; REGISTER_COUNT];
    sparse::merge_into(&mut registers, &bytes[HEADER_BYTES..])?;
    bytes.truncate(HEADER_BYTES);
    bytes[ENCODING_OFFSET] = Encoding::Dense as u8;
    bytes.extend(dense::pack(&registers));
    Ok(())
}

/// The union of several HyperLogLogs.
pub(crate) struct Union {
    registers: Box<Registers>,
    /// True if any of the inputs is dense.
    dense: bool,
}

impl Default for Union {
    fn default() -> Self {
        Self { registers: Box::new([0; REGISTER_COUNT]), dense: false }
    }
}

impl Union {
    /// Merges a HyperLogLog into the union.
    pub(crate) fn add(&mut self, bytes: &[u8]) -> Result<(), CorruptHll> {
        let registers = &bytes[HEADER_BYTES..];
        if bytes[ENCODING_OFFSET] == Encoding::Dense as u8 {
            self.dense = true;
            dense::merge_into(&mut self.registers, registers);
            return Ok(());
        }
        sparse::merge_into(&mut self.registers, registers)
    }

    /// Estimates the cardinality of the union.
    pub(crate) fn count(&self) -> u64 {
        let mut histogram = [0; estimate::VALUE_COUNT];
        for value in self.registers.iter() {
            histogram[usize::from(*value)] += 1;
        }
        estimate::estimate(&histogram)
    }

    /// Writes the union into `bytes`, which must be one of the inputs or an empty HyperLogLog.
    pub(crate) fn write_to(&self, bytes: &mut Vec<u8>, sparse_bytes_max: usize) -> Result<(), CorruptHll> {
        if self.dense {
            make_dense(bytes)?;
            bytes.truncate(HEADER_BYTES);
            bytes.extend(dense::pack(&self.registers));
        } else {
            // The sparse bytes depend on the order of updates, so use the same order as Redis.
            for (index, value) in self.registers.iter().enumerate().filter(|(_, value)| **value > 0) {
                raise_register(bytes, index, *value, sparse_bytes_max)?;
            }
        }
        invalidate_cached_count(bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_stays_within_the_error_bound() {
        let mut log = empty();
        for number in 1..=100_000u64 {
            add(&mut log, &number.to_le_bytes(), 3_000).unwrap();
            if number.is_power_of_two() || number == 100_000 {
                let counted = count(&log).unwrap();
                assert!(counted.abs_diff(number) <= 1 + number * 3 / 100, "{number}: {counted}");
            }
        }
        assert_eq!(encoding(&log), Some(Encoding::Dense));
        assert_eq!(count(&empty()), Ok(0));
    }

    #[test]
    fn sparse_and_dense_encodings_hold_the_same_registers() {
        let (mut sparse, mut dense) = (empty(), empty());
        for number in 0..2_000u32 {
            let element = number.to_string();
            let raised = add(&mut sparse, element.as_bytes(), usize::MAX).unwrap();
            assert_eq!(add(&mut dense, element.as_bytes(), 0), Ok(raised));
            assert_eq!(add(&mut dense, element.as_bytes(), 0), Ok(false));
        }
        assert_eq!((encoding(&sparse), encoding(&dense)), (Some(Encoding::Sparse), Some(Encoding::Dense)));
        assert!(unpack_registers(&sparse) == unpack_registers(&dense));
        assert_eq!(count(&sparse), count(&dense));
        let mut union = Union::default();
        union.add(&sparse).unwrap();
        union.add(&dense).unwrap();
        assert_eq!(Ok(union.count()), count(&dense));
        union.write_to(&mut sparse, 0).unwrap();
        assert_eq!(sparse[HEADER_BYTES..], dense[HEADER_BYTES..]);
        assert_eq!(cached_count(&sparse), None);
    }

    #[test]
    fn sparse_encoding_with_a_wrong_register_count_is_corrupt() {
        let valid = empty();
        for registers in [
            &[][..],
            &[0x7f],
            &[0x7f, 0xfe],
            &[0x7f, 0xff, 0x00],
            &[0x7f, 0xff, 0x78],
            &[0x00; 255],
            &[0x00, 0x7f, 0xff],
        ] {
            let bytes = [&valid[..HEADER_BYTES], registers].concat();
            assert_eq!(count(&bytes), Err(CorruptHll), "{registers:x?}");
            assert_eq!(Union::default().add(&bytes), Err(CorruptHll), "{registers:x?}");
        }
        let truncated = [&valid[..HEADER_BYTES], &[0x00]].concat();
        assert_eq!(add(&mut truncated.clone(), b"x", 3_000), Err(CorruptHll));
        let none: Vec<u8> = valid[..HEADER_BYTES - 1].to_vec();
        assert_eq!((encoding(&none), encoding(b"HYLLO"), encoding(&[0; 40])), (None, None, None));
    }
}
