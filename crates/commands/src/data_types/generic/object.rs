//! OBJECT: reports a value's encoding and access statistics.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::evict::AccessMetric;
use pycluster_store::keyspace::{EntryRef, Keyspace};

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::help;

/// Replies with the property that `extract` reads from the key's entry, or with null if the key is missing.
/// Does not count as an access.
fn reply_with_property(call: &mut Call<'_>, extract: impl FnOnce(EntryRef<'_>) -> Property) -> CommandResult {
    let key = call.key(2);
    match call.keys.peek(&key).map(extract) {
        Some(Property::Number(value)) => call.reply.integer(value),
        Some(Property::Access(bits, decode)) => call.reply.integer(decode(call.keys.keyspace, bits)),
        Some(Property::Name(name)) => call.reply.bulk(name.as_bytes()),
        None => call.reply.null(),
    }
    Ok(())
}

/// A property of an entry, to be sent as the reply.
enum Property {
    Number(i64),
    Name(&'static str),
    /// The entry's access bits and the function that decodes them.
    Access(u32, fn(&Keyspace, u32) -> i64),
}

/// OBJECT ENCODING key
fn encoding(call: &mut Call<'_>) -> CommandResult {
    reply_with_property(call, |entry| Property::Name(entry.encoding_name()))
}

/// OBJECT REFCOUNT key
fn refcount(call: &mut Call<'_>) -> CommandResult {
    reply_with_property(call, |_| Property::Number(1))
}

/// OBJECT IDLETIME key
fn idletime(call: &mut Call<'_>) -> CommandResult {
    let policy = call.server.config.maxmemory_policy;
    reject_if_untracked(
        call,
        matches!(policy.access_metric(), AccessMetric::S3Fifo | AccessMetric::TinyLfu),
        "ERR The maxmemory policy tracks access frequency, idle time not tracked.",
    )?;
    reject_if_untracked(
        call,
        policy.tracks_frequency(),
        "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between \
         policies at runtime LRU and LFU data will take some time to adjust.",
    )?;
    reply_with_property(call, |entry| {
        Property::Access(entry.access_bits(), |keyspace, bits| {
            (keyspace.access_clock.idle_ms(bits) / 1_000) as i64
        })
    })
}

/// OBJECT FREQ key
fn freq(call: &mut Call<'_>) -> CommandResult {
    let tracks_frequency = call.server.config.maxmemory_policy.tracks_frequency();
    reject_if_untracked(
        call,
        !tracks_frequency,
        "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching \
         between policies at runtime LRU and LFU data will take some time to adjust.",
    )?;
    reply_with_property(call, |entry| {
        Property::Access(entry.access_bits(), |keyspace, bits| {
            i64::from(keyspace.access_clock.frequency(bits))
        })
    })
}

/// Fails with `reason` if the eviction policy does not track the statistic. A missing key is not an error:
/// its reply is still null.
fn reject_if_untracked(call: &mut Call<'_>, untracked: bool, reason: &'static str) -> CommandResult {
    let key = call.key(2);
    if untracked && call.keys.exists(&key) { Err(CommandError::from_static(reason)) } else { Ok(()) }
}

const KEY: &[KeySpec] = &[KeySpec::one(2, KeyFlags::RO)];

const fn subcommand(name: &'static str, handler: crate::Handler) -> Command {
    Command::new(name, 3, Group::Generic, handler)
        .flags(Flags::READONLY)
        .keys(KEY)
        .tips(&["nondeterministic_output"])
        .usage("key")
}

pub(super) const TABLE: &[Command] = &[Command::container(
    "object",
    Group::Generic,
    &[
        subcommand("object|encoding", encoding)
            .with_docs("2.2.3", "Return how a key's value is encoded internally."),
        subcommand("object|freq", freq)
            .with_docs("4.0.0", "Return a key's access frequency on a logarithmic scale."),
        subcommand("object|idletime", idletime)
            .with_docs("2.2.3", "Return the number of seconds since a key was last accessed."),
        subcommand("object|refcount", refcount)
            .with_docs("2.2.3", "Return the number of references to a key's value."),
        help::row("object|help", Group::Generic, "6.2.0"),
    ],
)
.with_docs("2.2.3", "Inspect a value's encoding and access statistics.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn encoding_names_match_valkey() {
        let mut node = Node::standalone();
        for (key_bytes, longest_embedded) in [(1, 112), (31, 82), (32, 79), (100, 11)] {
            let key = "k".repeat(key_bytes);
            for (length, name) in [(longest_embedded, "embstr"), (longest_embedded + 1, "raw")] {
                node.run(&format!("SET {key} {}", "v".repeat(length)));
                assert_eq!(
                    node.run(&format!("OBJECT ENCODING {key}")),
                    format!("${}\r\n{name}\r\n", name.len())
                );
            }
        }
        node.expect(&[
            ("SET k 12", "+OK\r\n"),
            ("OBJECT ENCODING k", "$3\r\nint\r\n"),
            ("APPEND k 3", ":3\r\n"),
            ("OBJECT ENCODING k", "$3\r\nraw\r\n"),
            ("OBJECT FREQ none", "$-1\r\n"),
        ]);
        let long = "k".repeat(256);
        node.run(&format!("SET {long} v"));
        node.run(&format!("COPY {long} copy"));
        node.run(&format!("RENAME {long} renamed"));
        node.expect(&[
            ("OBJECT ENCODING copy", "$3\r\nraw\r\n"),
            ("OBJECT ENCODING renamed", "$3\r\nraw\r\n"),
        ]);
        assert!(node.run("OBJECT FREQ k").starts_with("-ERR An LFU maxmemory policy is not selected"));
    }

    #[test]
    fn object_idletime_does_not_count_as_an_access() {
        let mut node = Node::standalone();
        node.run("SET k v");
        node.core.keyspace.access_clock.set_time(8_000);
        node.expect(&[
            ("OBJECT IDLETIME k", ":8\r\n"),
            ("TYPE k", "+string\r\n"),
            ("OBJECT IDLETIME k", ":8\r\n"),
        ]);
        node.expect(&[("TOUCH k", ":1\r\n"), ("OBJECT IDLETIME k", ":0\r\n")]);
    }
}
