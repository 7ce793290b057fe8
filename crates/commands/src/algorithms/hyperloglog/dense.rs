//! The dense encoding: six bits per register, least significant bits first.

use super::estimate::{Histogram, VALUE_COUNT};
use super::{REGISTER_COUNT, Registers, VALUE_MAX};

/// Size of the packed registers in bytes.
pub(super) const PACKED_BYTES: usize = REGISTER_COUNT * 6 / 8;

/// Four registers are packed into three bytes.
const REGISTERS_PER_GROUP: usize = 4;

fn bit_position(index: usize) -> (usize, u32) {
    (index / REGISTERS_PER_GROUP * 3, (index % REGISTERS_PER_GROUP * 6) as u32)
}

fn group_to_u32(group: &[u8]) -> u32 {
    u32::from_le_bytes([group[0], group[1], group[2], 0])
}

fn unpack_group(group: &[u8; 3]) -> [u8; REGISTERS_PER_GROUP] {
    let word = group_to_u32(group);
    [0, 6, 12, 18].map(|shift| (word >> shift) as u8 & VALUE_MAX)
}

/// Raises a register to `value` if that is higher than its current value. Returns whether it changed.
pub(super) fn raise_register(registers: &mut [u8], index: usize, value: u8) -> bool {
    let (start, shift) = bit_position(index);
    let group = &mut registers[start..start + 3];
    let old = group_to_u32(group);
    let mask = u32::from(VALUE_MAX) << shift;
    let new = u32::from(value) << shift;
    if old & mask >= new {
        return false;
    }
    group.copy_from_slice(&(old & !mask | new).to_le_bytes()[..3]);
    true
}

/// Counts the registers with each value.
pub(super) fn histogram(registers: &[u8]) -> Histogram {
    // Adjacent registers often have the same value. Separate histograms avoid a data dependency between their
    // increments.
    let mut counts: [Histogram; REGISTERS_PER_GROUP] = [[0; VALUE_COUNT]; REGISTERS_PER_GROUP];
    for group in registers.as_chunks().0 {
        for (count, value) in counts.iter_mut().zip(unpack_group(group)) {
            count[usize::from(value)] += 1;
        }
    }
    std::array::from_fn(|value| counts.iter().map(|count| count[value]).sum())
}

/// Merges dense `registers` into `target`, taking the maximum of each register.
pub(super) fn merge_into(target: &mut Registers, registers: &[u8]) {
    let (targets, _) = target.as_chunks_mut::<REGISTERS_PER_GROUP>();
    for (target, group) in targets.iter_mut().zip(registers.as_chunks().0) {
        for (target, value) in target.iter_mut().zip(unpack_group(group)) {
            *target = value.max(*target);
        }
    }
}

/// Packs registers into the dense encoding.
pub(super) fn pack(registers: &Registers) -> Vec<u8> {
    let mut packed = Vec::with_capacity(PACKED_BYTES);
    for group in registers.as_chunks::<REGISTERS_PER_GROUP>().0 {
        let word = group.iter().rev().fold(0u32, |word, value| word << 6 | u32::from(*value));
        packed.extend_from_slice(&word.to_le_bytes()[..3]);
    }
    packed
}
