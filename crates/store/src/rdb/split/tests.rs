use super::*;
use crate::rdb::opcode::*;

/// Wraps records in a header, an EOF opcode and a checksum.
fn snapshot(magic: &str, records: &[u8]) -> Vec<u8> {
    let mut bytes = magic.as_bytes().to_vec();
    bytes.extend_from_slice(records);
    bytes.push(OP_EOF);
    bytes.extend_from_slice(&Crc64::of(&bytes).to_le_bytes());
    bytes
}

fn split(snapshot: &[u8], chunk_bytes: usize) -> Result<(Vec<Record>, Vec<u8>), SplitError> {
    let (mut splitter, mut records, mut done) = (Splitter::default(), Vec::new(), false);
    for chunk in snapshot.chunks(chunk_bytes) {
        done = splitter.feed(chunk, &mut records)?;
    }
    assert!(done);
    Ok((records, splitter.take_trailing_bytes()))
}

fn key_record(type_code: u8, key: &str, value: &[u8]) -> Vec<u8> {
    [&[type_code, key.len() as u8], key.as_bytes(), value].concat()
}

/// Returns the type code and serialized bytes of one value of each layout.
fn sample_values() -> Vec<(u8, Vec<u8>)> {
    let score = 1.5_f64.to_le_bytes();
    let id = [7; 16];
    let time = [9; 8];
    let group = |counts: bool, times: usize| {
        let head: &[u8] = if counts { &[1, b'g', 1, 2, 3] } else { &[1, b'g', 1, 2] };
        let consumer = [&[1, 1, b'c'][..], &time.repeat(times), &[1], &id].concat();
        [head, &[1], &id, &time, &[4], &consumer].concat()
    };
    let producers = [1, 2, 1, 1, b'p', 1, 1, b'm', 5, 1, 7, 8];
    let nodes = [&[1, 16][..], &id, &[3], b"abc", &[1, 2, 3]].concat();
    vec![
        (TYPE_STRING, b"\x02hi".to_vec()),
        (TYPE_STRING, vec![STRING_INT16, 1, 2]),
        (TYPE_STRING, vec![STRING_LZF, 3, 0x40, 100, 1, 2, 3]),
        (TYPE_LIST_QUICKLIST_2, [&[2, 1, 1, b'a', 2, 0x40, 70][..], &[b'x'; 70]].concat()),
        (TYPE_SET, vec![2, 1, b'a', STRING_INT8, 9]),
        (TYPE_SET, vec![0]),
        (TYPE_SORTED_SET, [&[1, 1, b'a'][..], &score].concat()),
        (TYPE_SORTED_SET_TEXT, vec![2, 1, b'a', 2, b'1', b'5', 1, b'b', 254]),
        (TYPE_HASH, vec![1, 1, b'f', 1, b'v']),
        (TYPE_STREAM, [&nodes[..], &[1], &group(false, 1)].concat()),
        (TYPE_STREAM_2, [&nodes[..], &[1, 2, 3, 4, 5], &[1], &group(true, 1)].concat()),
        (TYPE_STREAM_3, [&nodes[..], &[1, 2, 3, 4, 5], &[1], &group(true, 2)].concat()),
        (TYPE_REDIS_STREAM_4, [&nodes[..], &[1, 2, 3, 4, 5], &[1], &group(true, 2), &producers].concat()),
        (
            TYPE_REDIS_STREAM_5,
            [&nodes[..], &[1, 2, 3, 4, 5], &[1], &group(true, 2), &[1], &id, &producers].concat(),
        ),
        (TYPE_REDIS_HASH_FIELD_EXPIRY, [&time[..], &[1, 5, 1, b'f', 1, b'v']].concat()),
        (TYPE_REDIS_HASH_LISTPACK_EXPIRY, [&time[..], b"\x03abc"].concat()),
    ]
}

#[test]
fn every_value_becomes_a_dump_payload_for_any_chunk_size() {
    let mut records = vec![OP_AUX, 3, b'v', b'e', b'r', STRING_INT8, 1, OP_SELECT_DB, 2, OP_RESIZE_DB, 16, 0];
    records.extend_from_slice(&[OP_FUNCTION, 2, b'f', b'n']);
    records.extend_from_slice(&[OP_MODULE_AUX, 5, 2, 1, 5, 1, b'm', 3, 0, 0, 0, 0, 0]);
    for (index, (type_code, value)) in sample_values().into_iter().enumerate() {
        records.extend(key_record(type_code, &index.to_string(), &value));
    }
    let snapshot = [&snapshot("REDIS0014", &records)[..], b"mark"].concat();
    for chunk_bytes in [1, 2, 3, 7, 64, snapshot.len()] {
        let (records, rest) = split(&snapshot, chunk_bytes).unwrap();
        assert_eq!(rest, b"mark");
        assert_eq!(records.len(), sample_values().len());
        for (index, (record, (type_code, value))) in records.iter().zip(sample_values()).enumerate() {
            let mut payload = [&[type_code], &value[..], &14_u16.to_le_bytes()].concat();
            payload.extend_from_slice(&Crc64::of(&payload).to_le_bytes());
            assert_eq!(record.payload, payload);
            assert_eq!((record.db, &record.read_key), (2, &index.to_string().into_bytes()));
        }
    }
}

#[test]
fn template_field_names_are_inlined_into_hash_payloads() {
    // A listpack of the template ID and two values.
    let pack = [14, 0, 0, 0, 3, 0, 7, 1, 0x81, b'x', 2, 5, 1, 0xff];
    let names = [2, 1, b'a', 1, b'b'];
    let mut records = [&[OP_REDIS_HASH_TEMPLATE, 7][..], &names].concat();
    records.extend_from_slice(&[OP_REDIS_NO_EVICTION, OP_REDIS_KEY_META, 1, 1, 2, 3, 4, 2, 9, 0]);
    records.extend(key_record(TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF, "k", &[&[14], &pack[..]].concat()));
    records.extend(key_record(TYPE_REDIS_HASH_TEMPLATE_REF, "l", &[7, 1, b'x', STRING_INT8, 5]));
    let snapshot = snapshot("REDIS0017", &records);
    for chunk_bytes in [1, 5, snapshot.len()] {
        let (records, _) = split(&snapshot, chunk_bytes).unwrap();
        let payloads: Vec<_> =
            records.iter().map(|record| &record.payload[..record.payload.len() - 10]).collect();
        let listed = [&[TYPE_REDIS_HASH_TEMPLATE_LISTPACK, 1], &names[..], &[14], &pack].concat();
        let plain = [&[TYPE_REDIS_HASH_TEMPLATE, 1], &names[..], &[1, b'x', STRING_INT8, 5]].concat();
        assert_eq!(payloads, [listed, plain]);
    }
}

#[test]
fn expiries_and_integer_or_compressed_keys_are_decoded() {
    let mut records = vec![OP_EXPIRY_MS, 1, 2, 0, 0, 0, 0, 0, 0, OP_IDLE, 5, TYPE_STRING, STRING_INT8, 0xff];
    records.extend_from_slice(b"\x01x");
    records.extend_from_slice(&[OP_EXPIRY_S, 2, 0, 0, 0, OP_FREQUENCY, 5, TYPE_STRING]);
    // Three literal bytes, then a six-byte back-reference to them.
    records.extend_from_slice(&[STRING_LZF, 6, 9, 2, b'a', b'b', b'c', 4 << 5, 2]);
    records.extend_from_slice(b"\x01y");
    records.extend(key_record(TYPE_STRING, "plain", b"\x01z"));
    let (records, _) = split(&snapshot("VALKEY080", &records), 5).unwrap();
    let found: Vec<_> = records
        .iter()
        .map(|record| (record.read_key.as_slice(), record.expiry_ms, record.payload[2]))
        .collect();
    assert_eq!(
        found,
        [(&b"-1"[..], Some(513), b'x'), (b"abcabcabc", Some(2_000), b'y'), (b"plain", None, b'z')]
    );
}

#[test]
fn header_selects_redis_or_valkey_type_codes() {
    let value = [&[1, 1, b'f', 1, b'v'][..], &NO_EXPIRY.to_le_bytes()].concat();
    let records = key_record(TYPE_HASH_FIELD_EXPIRY, "k", &value);
    assert_eq!(split(&snapshot("VALKEY080", &records), 4).unwrap().0.len(), 1);
    let records = key_record(TYPE_REDIS_HASH_FIELD_EXPIRY_PRERELEASE, "k", &[1, 0, 1, b'f', 1, b'v']);
    assert_eq!(split(&snapshot("REDIS0012", &records), 4).unwrap().0.len(), 1);
    assert_eq!(
        split(&snapshot("VALKEY080", &key_record(TYPE_REDIS_HASH_LISTPACK_EXPIRY, "k", b"")), 4),
        Err(SplitError::Type(25))
    );
}

#[test]
fn invalid_or_unsupported_snapshots_are_rejected() {
    let mut corrupt = snapshot("REDIS0011", &key_record(TYPE_STRING, "k", b"\x01x"));
    corrupt[13] ^= 1;
    assert_eq!(split(&corrupt, 8), Err(SplitError::Checksum));
    assert_eq!(split(b"HTTP/1.1 ", 8), Err(SplitError::NoHeader));
    assert_eq!(split(b"REDIS0099", 8), Err(SplitError::Version(99)));
    for (header, type_code, part) in [
        ("REDIS0011", TYPE_MODULE, "key 'k' is a value of a module"),
        ("REDIS0014", 28, "key 'k' is an array, a type of Redis 8.8,"),
        ("VALKEY081", 23, "key 'k' is a path hash, a type of Valkey 9.2,"),
    ] {
        let error = split(&snapshot(header, &[type_code, 1, b'k', 0]), 8).unwrap_err().to_string();
        assert!(error.starts_with(part), "{error}");
    }
    assert!(matches!(
        split(&snapshot("REDIS0011", &[TYPE_SET, 1, b'k', 0x8f]), 8),
        Err(SplitError::Malformed(_))
    ));
}
