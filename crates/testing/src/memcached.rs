//! Frames of memcached's binary protocol.

const HEADER_BYTES: usize = 24;
const REQUEST_MAGIC: u8 = 0x80;
const RESPONSE_MAGIC: u8 = 0x81;
/// The opaque field of every test request.
const OPAQUE: [u8; 4] = *b"opaq";

/// Encodes a request without a CAS token.
pub fn encode_request(opcode: u8, extras: &[u8], key: &[u8], value: &[u8]) -> Vec<u8> {
    let body = [extras, key, value].concat();
    let (key_bytes, body_bytes) = ((key.len() as u16).to_be_bytes(), (body.len() as u32).to_be_bytes());
    let lengths = [&key_bytes[..], &[extras.len() as u8, 0, 0, 0], &body_bytes].concat();
    [&[REQUEST_MAGIC, opcode][..], &lengths, &OPAQUE, &[0; 8], &body].concat()
}

/// Decodes responses into their opcodes, statuses and bodies.
///
/// # Panics
/// Panics unless `bytes` consists of complete responses to requests built by [`encode_request`].
pub fn decode_responses(mut bytes: &[u8]) -> Vec<(u8, u16, String)> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        assert_eq!((bytes[0], &bytes[12..16]), (RESPONSE_MAGIC, &OPAQUE[..]));
        let body_bytes = u32::from_be_bytes([bytes[8], bytes[9], bytes[10], bytes[11]]);
        let (frame, rest) = bytes.split_at(HEADER_BYTES + body_bytes as usize);
        let body = String::from_utf8_lossy(&frame[HEADER_BYTES..]).into_owned();
        found.push((frame[1], u16::from_be_bytes([frame[6], frame[7]]), body));
        bytes = rest;
    }
    found
}
