//! Tests of `registry` on a running node.

use pycluster_commands::registry;

#[test]
fn lookup_agrees_with_a_linear_search_when_any_byte_of_a_name_changes() {
    let registry = registry();
    let linear = |name: &[u8]| {
        let mut entries = registry.top_level().iter();
        entries.find(|entry| entry.spec.name.as_bytes().eq_ignore_ascii_case(name)).map(|entry| entry.id)
    };
    for entry in registry.top_level() {
        let name = entry.spec.name.as_bytes();
        assert_eq!(registry.find(&name.to_ascii_uppercase()).map(|entry| entry.id), Some(entry.id));
        assert!(registry.find(&[name, b"\0"].concat()).is_none());
        for (index, bits) in
            (0..name.len()).flat_map(|index| [0x01, 0x20, 0x80, 0xa0].map(|bits| (index, bits)))
        {
            let mut changed = name.to_vec();
            changed[index] ^= bits;
            assert_eq!(registry.find(&changed).map(|entry| entry.id), linear(&changed), "{changed:?}");
        }
    }
    assert!(registry.find(b"").is_none());
}
