//! Hash slots of keys.

use crc::{CRC_16_XMODEM, Crc};

use crate::encoding::argument_bytes;
use crate::{Object, Stop};

/// Number of hash slots in a cluster.
pub(crate) const SLOT_COUNT: u16 = 16_384;

static CRC16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// Returns the slot of a key: that of its hash tag, if it has a non-empty one.
pub(crate) fn key_slot(key: &Object<'_>) -> Result<u16, Stop> {
    let key = argument_bytes(key)?;
    Ok(CRC16.checksum(hash_tag(&key).unwrap_or(&key)) % SLOT_COUNT)
}

fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[key.iter().position(|&byte| byte == b'{')? + 1..];
    let tag = &rest[..rest.iter().position(|&byte| byte == b'}')?];
    (!tag.is_empty()).then_some(tag)
}
