use proptest::prelude::*;

use super::*;

fn apply(catalog: &mut Catalog, command: &str) -> Result<Change> {
    catalog.apply(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

fn catalog_after(commands: &[&str]) -> Catalog {
    let mut catalog = Catalog::default();
    commands.iter().for_each(|command| drop(apply(&mut catalog, command).unwrap()));
    catalog
}

fn commands() -> impl Strategy<Value = Vec<String>> {
    let command = (0..8, 0..3, 0..3).prop_map(|(kind, a, b)| match kind {
        0 | 1 => format!("FT.CREATE i{a} SCHEMA f{b} TAG"),
        2 => format!("FT.ALTER i{a} SCHEMA ADD g{b} NUMERIC"),
        3 => format!("FT.DROPINDEX i{a}"),
        4 => format!("FT.ALIASUPDATE a{b} i{a}"),
        5 => format!("FT.SYNUPDATE i{a} g{b} w{a} W{b} x"),
        6 => format!("FT.CREATE i{a} FILTER @n>{b} SCHEMA f{b} TAG"),
        _ => format!("FT.ALIASDEL a{b}"),
    });
    prop::collection::vec(command, 0..12)
}

fn catalogs() -> impl Strategy<Value = Catalog> {
    commands().prop_map(|commands| {
        let mut catalog = Catalog::default();
        for command in commands {
            let before = catalog.encode();
            assert_eq!(apply(&mut catalog, &command).is_err(), catalog.encode() == before);
        }
        catalog
    })
}

#[test]
fn dropping_an_index_through_an_alias_drops_its_aliases() {
    let mut catalog = catalog_after(&["FT.CREATE i SCHEMA f TAG", "FT.ALIASADD a i", "FT.ALIASADD b i"]);
    assert_eq!(catalog.resolve(b"b").unwrap().0, b"i");
    assert_eq!(apply(&mut catalog, "FT.DROPINDEX a dd").unwrap().documents_of, Some(b"i".to_vec()));
    apply(&mut catalog, "FT.CREATE i SCHEMA f TAG").unwrap();
    assert!(catalog.resolve(b"b").is_err());
}

/// Shards of different releases compare their digests.
#[test]
fn catalog_without_extensions_has_the_digest_of_release_0_4_0() {
    let commands =
        ["FT.CREATE i ON JSON SCHEMA $t AS t TEXT SORTABLE $.n AS n NUMERIC SORTABLE", "FT.ALIASADD a i"];
    assert_eq!(catalog_after(&commands).digest(), 0x4b95_2858_1dea_e05b);
}

#[test]
fn merge_with_an_older_catalog_does_not_restore_a_dropped_index() {
    let older = catalog_after(&["FT.CREATE i SCHEMA f TAG"]);
    let mut flushed = older.clone();
    flushed.drop_all();
    assert!(!flushed.merge(&older));
    assert_eq!(flushed.names().count(), 0);
}

#[test]
fn index_beyond_the_limit_is_refused_and_tombstones_are_bounded() {
    let item = catalog_after(&["FT.CREATE i SCHEMA f TAG"]).entries[&b"i"[..]].item.clone();
    let mut catalog = Catalog::default();
    for round in 0..2 {
        catalog.store((0..NAMES_MAX).map(|n| (format!("{round}-{n}").into_bytes(), item.clone())).collect());
        assert!(apply(&mut catalog, "FT.CREATE more SCHEMA f TAG").is_err());
        catalog.drop_all();
        assert_eq!(catalog.entries.len(), TOMBSTONES_MAX);
    }
}

proptest! {
    #[test]
    fn catalogs_converge_in_any_merge_order(a in catalogs(), b in catalogs(), c in catalogs()) {
        let (mut first, mut second) = (a.clone(), c.clone());
        first.merge(&b);
        first.merge(&c);
        second.merge(&a);
        second.merge(&second.decode_newer(&b.encode()).unwrap());
        prop_assert_eq!((first.digest(), first.encode()), (second.digest(), second.encode()));
    }

    #[test]
    fn commands_recreate_the_catalog(catalog in catalogs()) {
        let mut copy = Catalog::default();
        for command in catalog.to_commands() {
            copy.apply(&command.iter().map(Vec::as_slice).collect::<Vec<_>>()).unwrap();
        }
        prop_assert_eq!(copy.to_commands(), catalog.to_commands());
    }

    #[test]
    fn corrupt_catalog_is_rejected_or_stays_encodable(catalog in catalogs(), at: usize, byte: u8) {
        let mut bytes = catalog.encode();
        let at = at % bytes.len();
        bytes[at] = byte;
        for bytes in [&bytes[..], &bytes[..at]] {
            if let Ok(decoded) = Catalog::decode(bytes) {
                prop_assert_eq!(Catalog::decode(&decoded.encode()).unwrap().digest(), decoded.digest());
            }
        }
    }
}
