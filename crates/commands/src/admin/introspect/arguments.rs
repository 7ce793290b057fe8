//! Writes a command's arguments in the format of COMMAND DOCS.

use std::ops::Range;

use pycluster_protocol::CommandSpec;
use pycluster_resp::Reply;

use super::usage::{Argument, Kind, parse};

/// Argument names of type integer. [`FLOAT_ARG_NAMES`], [`KEY_ARG_NAMES`], [`PATTERN_ARG_NAMES`] and
/// `unix-time-*` have their own types, and every other argument is a string.
const INTEGER_ARG_NAMES: &[&str] = &[
    "bit",
    "bits",
    "client-id",
    "cluster-bus-port",
    "config-epoch",
    "count",
    "cursor",
    "db",
    "decrement",
    "destination-db",
    "end-slot",
    "entries-added",
    "entries-read",
    "frequency",
    "idle",
    "index",
    "index1",
    "index2",
    "len",
    "limit",
    "maxage",
    "milliseconds",
    "min-match-len",
    "ms",
    "num-matches",
    "num-vertices",
    "numfields",
    "numkeys",
    "numlocal",
    "numreplicas",
    "offset",
    "port",
    "protover",
    "rank",
    "seconds",
    "slot",
    "start-slot",
    "ttl",
    "version",
    "weight",
];
const FLOAT_ARG_NAMES: &[&str] = &["height", "latitude", "longitude", "radius", "score", "width"];
const KEY_ARG_NAMES: &[&str] =
    &["destination", "destkey", "dst", "key", "key1", "key2", "newkey", "source", "sourcekey", "src"];
const PATTERN_ARG_NAMES: &[&str] = &["match-pattern", "pattern"];

/// Writes a command's arguments as an array of maps.
pub(super) fn write_arguments(reply: &mut Reply, spec: &CommandSpec) {
    let arguments = parse(spec.usage);
    let mut keys = 0..spec.key_specs.len();
    write_list(reply, &arguments, &mut keys);
}

fn write_list(reply: &mut Reply, arguments: &[Argument], keys: &mut Range<usize>) {
    reply.array(arguments.len());
    for argument in arguments {
        argument.write(reply, keys);
    }
}

impl Argument {
    fn is_key(&self) -> bool {
        matches!(self.kind, Kind::Value(name) if KEY_ARG_NAMES.contains(&name))
    }

    fn type_name(&self) -> &'static str {
        match self.kind {
            Kind::Token => "pure-token",
            Kind::OneOf(_) => "oneof",
            Kind::Block(_) => "block",
            Kind::Value(name) if KEY_ARG_NAMES.contains(&name) => "key",
            Kind::Value(name) if INTEGER_ARG_NAMES.contains(&name) => "integer",
            Kind::Value(name) if FLOAT_ARG_NAMES.contains(&name) => "double",
            Kind::Value(name) if PATTERN_ARG_NAMES.contains(&name) => "pattern",
            Kind::Value(name) if name.starts_with("unix-time-") => "unix-time",
            Kind::Value(_) => "string",
        }
    }

    /// Returns the name that identifies the argument to clients. A group is named after its token or its
    /// type.
    fn name(&self) -> String {
        match (&self.kind, self.token) {
            (Kind::Value(name), _) => (*name).to_owned(),
            (_, Some(token)) => token.to_ascii_lowercase(),
            _ => self.type_name().to_owned(),
        }
    }

    /// Writes the argument. `keys` yields the indexes of the key specifications not yet assigned to an
    /// earlier argument.
    fn write(&self, reply: &mut Reply, keys: &mut Range<usize>) {
        let header = reply.begin_aggregate();
        let mut pairs = 2;
        let write_field = |reply: &mut Reply, name: &str, value: &str| {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        };
        write_field(reply, "name", &self.name());
        write_field(reply, "type", self.type_name());
        if self.parts().is_empty() {
            pairs += 1;
            write_field(reply, "display_text", &self.name());
        }
        if let Some(index) = self.is_key().then(|| keys.next()).flatten() {
            pairs += 1;
            reply.bulk(b"key_spec_index");
            reply.integer(index as i64);
        }
        if let Some(token) = self.token {
            pairs += 1;
            write_field(reply, "token", token.trim_matches('"'));
        }
        let flags = [
            (self.optional, "optional"),
            (self.multiple, "multiple"),
            (self.multiple_token, "multiple_token"),
        ];
        let count = flags.iter().filter(|(set, _)| *set).count();
        if count > 0 {
            pairs += 1;
            reply.bulk(b"flags");
            reply.set(count);
            flags.iter().filter(|(set, _)| *set).for_each(|(_, name)| reply.simple(name));
        }
        if !self.parts().is_empty() {
            pairs += 1;
            reply.bulk(b"arguments");
            write_list(reply, self.parts(), keys);
        }
        reply.end_map(header, pairs);
    }
}
