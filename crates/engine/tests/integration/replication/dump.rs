//! Renders a keyspace as text, so that the data of two nodes can be compared.

use std::collections::BTreeMap;
use std::fmt::Write;

use pycluster_store::collections::Object;
use pycluster_store::collections::stream::{Element, ID_TEXT_BYTES_MAX, Retention, Stream, StreamId};
use pycluster_store::keyspace::{Collection, ValueType};

use super::peer::Peer;

/// Returns all keys with their types, values and expiry times (including those of fields), in an order
/// independent of the hash tables. Consumers' seen times are omitted, because they are local to each node.
pub(crate) fn dump(peer: &mut Peer) -> BTreeMap<String, String> {
    let mut dumped = BTreeMap::new();
    for db in 0..peer.core.keyspace.database_count() {
        let mut keys = Vec::new();
        let mut cursor = 0;
        loop {
            cursor = peer.core.keyspace.database(db).scan(cursor, 100, |entry| {
                let stream = match entry.value_type() {
                    ValueType::Stream => match entry.collection() {
                        Collection::Object(Object::Stream(stream)) => Some(dump_stream(stream)),
                        _ => None,
                    },
                    _ => None,
                };
                keys.push((entry.key().to_vec(), entry.value_type(), entry.expiry_ms(), stream));
            });
            if cursor == 0 {
                break;
            }
        }
        for (key, value_type, expiry_ms, stream) in keys {
            let value = stream.unwrap_or_else(|| dump_value(peer, db, &key, value_type));
            let name = format!("{db} {}", key.escape_ascii());
            dumped.insert(name, format!("{value_type:?} {expiry_ms:?} {value}"));
        }
    }
    dumped
}

fn dump_value(peer: &mut Peer, db: usize, key: &[u8], value_type: ValueType) -> String {
    let command: &[&[u8]] = match value_type {
        ValueType::String => &[b"GET", key],
        ValueType::List => &[b"LRANGE", key, b"0", b"-1"],
        ValueType::Set => &[b"SMEMBERS", key],
        ValueType::SortedSet => &[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"],
        ValueType::Hash => &[b"HGETALL", key],
        ValueType::Stream => return "a packed stream".to_owned(),
        ValueType::Extension => &[b"DUMP", key],
    };
    let mut elements = peer.query(db, command);
    match value_type {
        ValueType::Set => elements.sort(),
        ValueType::Hash => {
            let mut fields: Vec<String> = elements
                .chunks(2)
                .map(|pair| {
                    let expiry = peer.query(db, &[b"HPEXPIRETIME", key, b"FIELDS", b"1", &pair[0]]);
                    format!("{}={} {}", escape(&pair[0]), escape(&pair[1]), escape(&expiry[0]))
                })
                .collect();
            fields.sort();
            return fields.join(", ");
        }
        _ => {}
    }
    elements.iter().map(|item| escape(item)).collect::<Vec<_>>().join(", ")
}

fn dump_stream(stream: &Stream) -> String {
    let Stream { log, groups, producers } = stream;
    let id = |id: StreamId| escape(id.write(&mut [0; ID_TEXT_BYTES_MAX]));
    let mut text = format!(
        "last {} deleted {} added {} first {}:",
        id(log.last_id),
        id(log.max_deleted_id),
        log.entries_added,
        id(log.first_id())
    );
    let element = |element: Element<'_>| match element {
        Element::Bytes(bytes) => escape(bytes),
        Element::Int(value) => value.to_string(),
    };
    for entry in log.range(StreamId::MIN, StreamId::MAX) {
        let fields: Vec<String> =
            entry.fields.map(|(name, value)| format!("{}={}", element(name), element(value))).collect();
        let _ = write!(text, " {}({})", id(entry.id), fields.join(" "));
    }
    let mut groups: Vec<String> = groups
        .iter()
        .map(|(name, group)| {
            let mut consumers: Vec<String> = group
                .consumers()
                .map(|consumer| {
                    let pending: Vec<String> = consumer
                        .pending(..)
                        .filter_map(|pending| Some((pending, group.pending(pending)?)))
                        .map(|(at, pending)| {
                            format!("{} x{} at {}", id(at), pending.deliveries, pending.delivered_ms())
                        })
                        .collect();
                    format!("{}[{}]", escape(consumer.name()), pending.join(" "))
                })
                .collect();
            consumers.sort();
            let position = format!("{} {:?}", id(group.last_id), group.entries_read);
            let released: Vec<String> =
                group.released().iter().map(|(at, count)| format!("{} x{count}", id(*at))).collect();
            format!(
                "; {} at {position} {} released {}",
                escape(name),
                consumers.join(" "),
                released.join(" ")
            )
        })
        .collect();
    groups.sort();
    if let Some(producers) = producers {
        if producers.retention != Retention::default() {
            groups.push(format!("; {:?}", producers.retention));
        }
        let known = producers.tracked_after(None);
        groups.extend(known.map(|(at, producer, message_id)| {
            format!("; {}:{}={}", escape(producer), escape(message_id), id(at))
        }));
    }
    text + &groups.concat()
}

fn escape(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}
