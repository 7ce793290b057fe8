//! The `FUNCTION DUMP` payload: function library records in RDB format, followed by a version and a checksum.

use super::payload::finish_payload;
use super::read::{PayloadError, check_footer, read_libraries};
use super::write::write_library;
use super::{Encoder, Format};

/// Serializes all libraries into one payload.
pub fn dump_libraries<'a>(codes: impl Iterator<Item = &'a [u8]>, compress: bool) -> Vec<u8> {
    let mut encoder = Encoder::new(Format::Redis10);
    codes.for_each(|code| write_library(code, &mut encoder));
    finish_payload(encoder, Format::Redis10, compress)
}

/// Returns the source code of the libraries in a payload. With `allow_newer_versions`, unknown newer RDB
/// versions are accepted.
///
/// # Errors
/// See [`PayloadError`].
pub fn restore_libraries(payload: &[u8], allow_newer_versions: bool) -> Result<Vec<Vec<u8>>, PayloadError> {
    let (libraries, _) = check_footer(payload, allow_newer_versions).ok_or(PayloadError::Footer)?;
    read_libraries(libraries).ok_or(PayloadError::Format)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_round_trip_and_corruption_is_detected() {
        let codes =
            [b"#!lua name=a\nreturn 1".to_vec(), [b"#!lua name=b\n".to_vec(), vec![b'x'; 9_000]].concat()];
        for compress in [false, true] {
            let mut payload = dump_libraries(codes.iter().map(Vec::as_slice), compress);
            assert_eq!(restore_libraries(&payload, false), Ok(codes.to_vec()));
            payload[3] ^= 1;
            assert_eq!(restore_libraries(&payload, false), Err(PayloadError::Footer));
        }
        assert_eq!(restore_libraries(&dump_libraries([].into_iter(), true), false), Ok(vec![]));
    }
}
