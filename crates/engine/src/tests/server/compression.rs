//! Compares a node that compresses its values with one that does not. No reply may differ.

use pycluster_commands::testing::Node;
use pycluster_hashing::Rng;
use pycluster_server::server::NextTick;

/// K and J are keys, V is a value, and N is a number.
const TEMPLATES: &[&str] = &[
    "SET K V",
    "SET K V",
    "SET K V GET",
    "SET K V PX 100000",
    "SET K V IFEQ V",
    "MSET K V J V",
    "MGET K J",
    "GETDEL K",
    "GETEX K PERSIST",
    "STRLEN K",
    "GETRANGE K N -3",
    "APPEND K V",
    "SETRANGE K N V",
    "SETBIT K N 1",
    "GETBIT K N",
    "BITCOUNT K",
    "BITPOS K 0",
    "BITFIELD K GET u8 N",
    "BITOP XOR K K J",
    "INCR K",
    "INCRBYFLOAT K 1.5",
    "PFADD K N",
    "PFCOUNT K",
    "DIGEST K",
    "DELIFEQ K V",
    "PEXPIRE K 100000",
    "RENAME K J",
    "COPY K J REPLACE",
    "MOVE K 1",
    "SWAPDB 0 1",
    "OBJECT ENCODING K",
    "OBJECT IDLETIME K",
    "DUMP K",
    "DEBUG DIGEST-VALUE K",
];

fn random_arg(rng: &mut Rng, placeholder: &str) -> Vec<u8> {
    match (placeholder, rng.next_below(16)) {
        ("K" | "J", index) => format!("{}{index}", "k".repeat(index as usize * index as usize * 2)),
        ("N", _) => rng.next_below(400).to_string(),
        ("V", 0) => "large value ".repeat(1_300 + rng.next_below(200) as usize),
        // A float that is long enough to be compressed.
        ("V", 1) => format!("1.{}", "0".repeat(60)),
        ("V", _) => format!(
            "{{\"id\":{},\"tags\":[{}]}}",
            rng.next_below(3),
            "\"tag\",".repeat(5 << rng.next_below(4))
        ),
        (literal, _) => literal.to_owned(),
    }
    .into_bytes()
}

fn new_node(is_compressing: bool) -> Node {
    let mut node = Node::standalone();
    node.core.server.config.enable_debug_command = pycluster_config::DebugAccess::Enabled;
    node.run(if is_compressing {
        "CONFIG SET value-compression yes"
    } else {
        "CONFIG SET value-compression no"
    });
    node.enable_replication();
    node
}

#[test]
fn replies_and_replication_stream_are_the_same_with_compression() {
    let (mut plain, mut compressing) = (new_node(false), new_node(true));
    let (mut rng, mut steps_with_compressed_values) = (Rng::from_seed(1), 0);
    for _ in 0..3_000 {
        let template = TEMPLATES[rng.next_below(TEMPLATES.len() as u64) as usize];
        let args: Vec<Vec<u8>> = template.split(' ').map(|arg| random_arg(&mut rng, arg)).collect();
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        assert!(plain.run_binary(&args) == compressing.run_binary(&args), "{template}");
        let keyspace = &mut compressing.core.keyspace;
        match rng.next_below(200) {
            0 => keyspace.set_compression(false),
            1..6 => keyspace.set_compression(true),
            6..10 => keyspace.request_dictionary_rotation(),
            20..24 => keyspace.keep_edits_compressed(rng.next_below(2) == 0),
            10..20 => [&mut plain, &mut compressing].into_iter().for_each(|node| node.advance_ms(1_000)),
            _ => (0..8).for_each(|_| _ = keyspace.compression_step(|| false)),
        }
        steps_with_compressed_values +=
            usize::from(compressing.core.keyspace.compression_status().totals.values > 0);
    }
    assert!(steps_with_compressed_values > 2_000, "{steps_with_compressed_values}");
    assert!(compressing.core.keyspace.compression_status().rotations > 10);
    assert!(plain.take_replicated_commands() == compressing.take_replicated_commands());
    assert_eq!(plain.run("DEBUG DIGEST"), compressing.run("DEBUG DIGEST"));
}

#[test]
fn switching_compression_off_needs_force_if_the_values_would_not_fit() {
    let mut node = new_node(true);
    node.run("CONFIG SET maxmemory-policy noeviction");
    node.run(&format!("SET key {}", "v".repeat(100_000)));
    let refusal = node.run("CONFIG SET value-compression no maxmemory 50000");
    assert!(refusal.contains("rejects writes") && refusal.contains("no FORCE"), "{refusal}");
    assert!(node.run("INFO memory").contains("value_compression:yes\r\nvalue_compression_values:1\r\n"));

    node.expect(&[
        ("CONFIG SET maxmemory 50000 FORCE", "-ERR syntax error\r\n"),
        ("CONFIG SET value-compression no maxmemory 50000 FORCE", "+OK\r\n"),
    ]);
    while node.core.tick() == NextTick::Busy {}
    assert!(node.run("INFO memory").contains("value_compression:no\r\nvalue_compression_values:0\r\n"));
}
