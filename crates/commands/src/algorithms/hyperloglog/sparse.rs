//! The sparse encoding: run-length encoded registers.
//!
//! `00nnnnnn` is a run of n+1 zeros; `01nnnnnn nnnnnnnn` is a run of up to 16,384 zeros; `1vvvvvnn` is n+1
//! registers of value v+1. The bytes must match Redis's, so runs are split and merged exactly as in Redis,
//! even where a shorter encoding exists.

use super::estimate::{Histogram, VALUE_COUNT};
use super::{CorruptHll, REGISTER_COUNT, Registers};

/// The largest register value that the sparse encoding can hold.
pub(super) const VALUE_MAX: u8 = 32;

const SHORT_ZERO_RUN_MAX: usize = 64;
const VALUE_RUN_MAX: usize = 4;

/// The number of runs that Redis scans to merge adjacent runs after an update.
const MERGE_SCAN_RUNS: usize = 5;

/// A run of registers with the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    /// The value of each register; 0 for a run of zeros.
    value: u8,
    registers: usize,
    /// The encoded size in bytes.
    bytes: usize,
}

impl Run {
    /// Decodes the first run in `bytes`. Returns `None` if it is missing or truncated.
    #[inline]
    fn decode_first(bytes: &[u8]) -> Option<Self> {
        let byte = *bytes.first()?;
        let low = usize::from(byte & 0x3f);
        Some(match byte >> 6 {
            0 => Self { value: 0, registers: low + 1, bytes: 1 },
            1 => {
                let next = usize::from(*bytes.get(1)?);
                Self { value: 0, registers: (low << 8 | next) + 1, bytes: 2 }
            }
            _ => Self { value: (byte >> 2 & 0x1f) + 1, registers: low % VALUE_RUN_MAX + 1, bytes: 1 },
        })
    }

    fn is_single_byte(self) -> bool {
        self.bytes == 1
    }
}

/// A small buffer of encoded runs.
#[derive(Default)]
struct RunBuffer {
    bytes: [u8; 5],
    len: usize,
}

impl RunBuffer {
    fn push(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }

    /// Appends a run of zeros, or of up to four registers with a nonzero value. An empty run appends nothing.
    fn push_run(&mut self, value: u8, registers: usize) {
        let Some(length) = registers.checked_sub(1) else { return };
        if value > 0 {
            self.push(0x80 | (value - 1) << 2 | length as u8);
        } else if registers <= SHORT_ZERO_RUN_MAX {
            self.push(length as u8);
        } else {
            self.push(0x40 | (length >> 8) as u8);
            self.push(length as u8);
        }
    }
}

/// Returns the sparse encoding of all-zero registers.
pub(super) fn encode_all_zeros() -> Vec<u8> {
    let mut buffer = RunBuffer::default();
    buffer.push_run(0, REGISTER_COUNT);
    buffer.bytes[..buffer.len].to_vec()
}

/// The result of an attempt to raise a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RaiseResult {
    Raised,
    Unchanged,
    /// The value is too large for the sparse encoding, or the result would exceed the size limit.
    NeedsDense,
}

/// Raises a register to `value` if that is higher than its current value. The sparse data begins at offset
/// `start` of `bytes`, which must not grow beyond `bytes_max`.
pub(super) fn raise_register(
    bytes: &mut Vec<u8>,
    start: usize,
    index: usize,
    value: u8,
    bytes_max: usize,
) -> Result<RaiseResult, CorruptHll> {
    if value > VALUE_MAX {
        return Ok(RaiseResult::NeedsDense);
    }
    let RunLocation { run, offset, previous_offset, first } = find_run(bytes, start, index)?;
    if run.value >= value {
        return Ok(RaiseResult::Unchanged);
    }
    let mut buffer = RunBuffer::default();
    buffer.push_run(run.value, index - first);
    buffer.push_run(value, 1);
    buffer.push_run(run.value, first + run.registers - 1 - index);
    if buffer.len > run.bytes && bytes.len() + buffer.len - run.bytes > bytes_max {
        return Ok(RaiseResult::NeedsDense);
    }
    bytes.splice(offset..offset + run.bytes, buffer.bytes[..buffer.len].iter().copied());
    merge_adjacent_runs(bytes, previous_offset);
    Ok(RaiseResult::Raised)
}

/// The run that contains a given register.
struct RunLocation {
    run: Run,
    /// The byte offsets of the run and of the previous run. For the first run, both values are the offset of
    /// that run.
    offset: usize,
    previous_offset: usize,
    /// Index of the run's first register.
    first: usize,
}

#[inline]
fn find_run(bytes: &[u8], start: usize, index: usize) -> Result<RunLocation, CorruptHll> {
    let (mut offset, mut previous_offset, mut first) = (start, start, 0);
    loop {
        let run = Run::decode_first(&bytes[offset..]).ok_or(CorruptHll)?;
        if index < first + run.registers {
            return Ok(RunLocation { run, offset, previous_offset, first });
        }
        (previous_offset, offset, first) = (offset, offset + run.bytes, first + run.registers);
    }
}

/// Merges adjacent runs of equal value among the first few runs from offset `offset`.
fn merge_adjacent_runs(bytes: &mut Vec<u8>, mut offset: usize) {
    for _ in 0..MERGE_SCAN_RUNS {
        let Some(run) = bytes.get(offset..).and_then(Run::decode_first) else { return };
        let next = bytes.get(offset + 1..).and_then(Run::decode_first).filter(|next| {
            run.value > 0 && next.value == run.value && next.registers + run.registers <= VALUE_RUN_MAX
        });
        match next {
            Some(next) if run.is_single_byte() => {
                let mut buffer = RunBuffer::default();
                buffer.push_run(run.value, run.registers + next.registers);
                bytes[offset] = buffer.bytes[0];
                bytes.remove(offset + 1);
            }
            _ => offset += run.bytes,
        }
    }
}

/// Counts the registers with each value.
pub(super) fn histogram(bytes: &[u8]) -> Result<Histogram, CorruptHll> {
    let mut histogram = [0; VALUE_COUNT];
    for_each_run(bytes, |run, _| histogram[usize::from(run.value)] += run.registers as u32)?;
    Ok(histogram)
}

/// Merges sparse `bytes` into `target`, taking the maximum of each register.
pub(super) fn merge_into(target: &mut Registers, bytes: &[u8]) -> Result<(), CorruptHll> {
    for_each_run(bytes, |run, first| {
        if run.value > 0 {
            for register in &mut target[first..first + run.registers] {
                *register = run.value.max(*register);
            }
        }
    })
}

/// Formats all complete runs as text.
pub(super) fn format_runs(mut bytes: &[u8]) -> String {
    let mut parts = Vec::new();
    while let Some(run) = Run::decode_first(bytes) {
        parts.push(match run {
            Run { value: 0, registers, bytes: 1 } => format!("z:{registers}"),
            Run { value: 0, registers, .. } => format!("Z:{registers}"),
            Run { value, registers, .. } => format!("v:{value},{registers}"),
        });
        bytes = &bytes[run.bytes..];
    }
    parts.join(" ")
}

/// Calls `visit` with each run and the index of its first register. Fails if the runs do not cover exactly
/// `REGISTER_COUNT` registers.
fn for_each_run(bytes: &[u8], mut visit: impl FnMut(Run, usize)) -> Result<(), CorruptHll> {
    let (mut offset, mut first) = (0, 0);
    while offset < bytes.len() {
        let run = Run::decode_first(&bytes[offset..]).ok_or(CorruptHll)?;
        if first + run.registers > REGISTER_COUNT {
            return Err(CorruptHll);
        }
        visit(run, first);
        (offset, first) = (offset + run.bytes, first + run.registers);
    }
    if first == REGISTER_COUNT { Ok(()) } else { Err(CorruptHll) }
}
