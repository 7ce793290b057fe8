//! Decoding of CBOR, with examples from RFC 8949 and RFC 8746.

use pycluster_json::Document;

use crate::text_of;

pub(crate) const EXAMPLES: [(&str, &str); 19] = [
    ("1bffffffffffffffff", "18446744073709551615"),
    ("3903e7", "-1000"),
    ("f93c00", "1.0"),
    ("f90001", "5.960464477539063e-8"),
    ("fa47c35000", "100000.0"),
    ("fbc010666666666666", "-4.1"),
    ("83f4f5f6", "[false,true,null]"),
    ("64225cc3bc", r#""\"\\ü""#),
    ("a26161016162820203", r#"{"a":1,"b":[2,3]}"#),
    ("bf61610161629f0203ffff", r#"{"a":1,"b":[2,3]}"#),
    ("d8414400020100", "[2,256]"),
    ("d84d44feff0001", "[-2,256]"),
    ("d85444003c00c1", "[1.0,-2.5]"),
    ("d85544cdcccc3d", "[0.1]"),
    ("d856489a9999999999b93f", "[0.1]"),
    ("da0001000044803f20c0", "[1.0,-2.5]"),
    ("da0001000042804f", "[4294967296.0]"),
    ("d854420114", "[0.0009775161743164062]"),
    ("d855440100804f", "[4294967808.0]"),
];

pub(crate) fn from_hex(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn items_and_typed_arrays_are_converted() {
    for (hex, json) in EXAMPLES {
        assert_eq!(text_of(&Document::from_cbor(&from_hex(hex)).unwrap()), json, "{hex}");
    }
}

#[test]
fn malformed_items_and_items_without_a_json_form_are_rejected() {
    let too_deep = "81".repeat(100_000) + "00";
    let malformed =
        ["", "0000", "8201", "9bffffffffffffffff", "7bffffffffffffffff", "61ff", "ff", "d85543000000"];
    for hex in malformed.into_iter().chain([
        "a10102",
        "f97c00",
        "fb7ff8000000000000",
        "4100",
        "f7",
        "c100",
        &too_deep,
    ]) {
        assert!(Document::from_cbor(&from_hex(hex)).is_err(), "{hex:.20}");
    }
}
