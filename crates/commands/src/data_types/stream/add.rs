//! XADD.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Group, KeySpec};
use pycluster_server::limits::coordination as coordination_limit;
use pycluster_store::collections::stream::{
    AppendError, BlockLimits, ID_TEXT_BYTES_MAX, Log, ParsedId, ReferencePolicy, Stream, StreamId,
    TrimRequest,
};

use super::access::{lookup_stream_mut, parse_id, reply_id};
use super::idempotent::{AUTO_ID_REQUIRED_ERROR, DUPLICATE_IDMP_OPTION_ERROR, IdempotencyKey};
use super::trim::{TrimOptions, TrimResult, free_trimmed_entries, trim};
use super::{STORE_FLAGS, UPDATE_KEY_FLAGS, new_stream, store};
use crate::Command;
use crate::call::{Call, CommandResult};

const ZERO_ID_ERROR: CommandError =
    CommandError::from_static("ERR The ID specified in XADD must be greater than 0-0");

const IDS_EXHAUSTED_ERROR: CommandError =
    CommandError::from_static("ERR The stream has exhausted the last possible ID, unable to add more items");

const ENTRY_TOO_LARGE_ERROR: CommandError =
    CommandError::from_static("ERR Elements are too large to be stored");

const ID_TOO_SMALL_ERROR: CommandError = CommandError::from_static(
    "ERR The ID specified in XADD is equal or smaller than the target stream top item",
);

/// The XADD options and ID, which precede the fields.
struct XaddArgs<'a> {
    /// Whether to create the stream if it is missing. NOMKSTREAM clears this.
    create: bool,
    /// `None` for `*`: generate the ID from the current time.
    id: Option<ParsedId>,
    trim: Option<TrimRequest>,
    references: Option<ReferencePolicy>,
    /// IDMP or IDMPAUTO: if the producer has already added this entry, reply with its existing ID.
    idempotency_key: Option<IdempotencyKey<'a>>,
    /// Index of the first field name.
    first_field: usize,
}

/// XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] [<MAXLEN | MINID> [= | ~]
/// threshold [LIMIT count]] <* | id> field value [field value ...]
fn xadd(call: &mut Call<'_>) -> CommandResult {
    let parsed = parse_xadd_args(call)?;
    let field_count = call.args.len() - parsed.first_field;
    if field_count < 2 || field_count % 2 == 1 {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    if parsed.id.and_then(|id| id.with_seq(0)) == Some(StreamId::MIN) {
        return Err(ZERO_ID_ERROR);
    }
    coordination_limit::check_write(&mut call.keys, &call.server.config, "xadd", call.args)?;
    let key = call.key(1);
    let (now_ms, args) = (call.now.unix_ms() as u64, call.args);
    let limits = block_limits(call);
    let fields = args.iter_from(parsed.first_field);
    let idempotent_id = parsed
        .idempotency_key
        .as_ref()
        .map(|idempotency_key| (idempotency_key.producer, idempotency_key.idempotent_id(fields.clone())));
    if let Some((producer, idempotent_id)) = &idempotent_id
        && let Some(stream) = lookup_stream_mut(&mut call.keys, &key)?
        && let Some(producers) = &mut stream.producers
        && let Some(id) = producers.find(producer, idempotent_id, now_ms).or_else(|| {
            let redis_id = parsed.idempotency_key.as_ref()?.redis_idempotent_id(fields.clone())?;
            producers.find(producer, &redis_id, now_ms)
        })
    {
        producers.duplicates += 1;
        reply_id(call.reply, id);
        return Ok(());
    }
    if idempotent_id.is_some() && parsed.id.is_none() && call.keys.is_replaying() {
        // Redis replicates an added entry with its explicit ID, but replicates a duplicate verbatim. A
        // replayed `*` is therefore a duplicate.
        call.reply.null();
        return Ok(());
    }
    let add = |stream: &mut Stream| {
        let id = next_id(&stream.log, parsed.id, now_ms)?;
        stream.log.append(id, fields, limits).map_err(|error| match error {
            AppendError::IdTooSmall => ID_TOO_SMALL_ERROR,
            AppendError::TooLarge => ENTRY_TOO_LARGE_ERROR,
        })?;
        let trimmed =
            parsed.trim.map(|requested| trim(stream, &requested, parsed.references)).unwrap_or_default();
        Ok::<_, CommandError>((id, trimmed))
    };
    let (id, trimmed) = match lookup_stream_mut(&mut call.keys, &key)? {
        Some(stream) => add(stream)?,
        None if !parsed.create => {
            call.reply.null();
            return Ok(());
        }
        None => {
            let mut stream = new_stream(call);
            let added = add(&mut stream)?;
            store(call, &key, stream);
            added
        }
    };
    call.record_change(EventClass::STREAM, "xadd", &key);
    if trimmed.removed > 0 {
        call.record_extra_event(EventClass::STREAM, "xtrim", &key);
    }
    replicate_added(call, &parsed, id, &trimmed);
    if let Some((producer, idempotent_id)) = idempotent_id {
        if let Some(stream) = lookup_stream_mut(&mut call.keys, &key)? {
            stream.producers.get_or_insert_default().add(producer, &idempotent_id, id);
        }
        let mut buffer = [0; ID_TEXT_BYTES_MAX];
        call.replicate(&[b"XIDMPRECORD", key.bytes, producer, &idempotent_id, id.write(&mut buffer)]);
    }
    free_trimmed_entries(&mut call.keys, trimmed.detached);
    reply_id(call.reply, id);
    Ok(())
}

/// Replicates XADD with the assigned ID and an exact trimming threshold.
fn replicate_added(call: &mut Call<'_>, parsed: &XaddArgs<'_>, id: StreamId, trimmed: &TrimResult) {
    if !call.is_replicated {
        return;
    }
    let mut buffer = [0; ID_TEXT_BYTES_MAX];
    let id = id.write(&mut buffer);
    let args = call.args;
    let id_index = parsed.first_field - 1;
    let is_approximate = parsed.trim.is_some_and(|requested| requested.approximate);
    if !is_approximate && parsed.references.is_none() {
        let rewritten =
            args.iter_from(0).enumerate().map(|(index, arg)| if index == id_index { id } else { arg });
        match &parsed.idempotency_key {
            None => call.replicate_iter(rewritten),
            Some(idempotency_key) => {
                let rewritten =
                    rewritten.enumerate().filter(|(index, _)| !idempotency_key.args.contains(index));
                call.replicate(&rewritten.map(|(_, arg)| arg).collect::<Vec<_>>());
            }
        }
        return;
    }
    let (name, bound) = trimmed.exact_bound();
    let mut rewritten: Vec<&[u8]> = vec![b"XADD", args.get(1)];
    if !parsed.create {
        rewritten.push(b"NOMKSTREAM");
    }
    if parsed.trim.is_some() {
        rewritten.extend([name, b"=", &bound]);
    }
    rewritten.push(id);
    rewritten.extend(args.iter_from(parsed.first_field));
    call.replicate(&rewritten);
    trimmed.replicate_references(call, args.get(1));
}

/// Parses the options and ID of XADD.
fn parse_xadd_args<'a>(call: &Call<'a>) -> Result<XaddArgs<'a>, CommandError> {
    let mut options = TrimOptions::default();
    let (mut create, mut id, mut idempotency_key) = (true, None, None);
    let mut index = 2;
    while index < call.args.len() {
        if call.args.get(index) == b"*" {
            break;
        }
        if let Some(next) = options.parse_option(call, index)? {
            index = next;
        } else if call.is_keyword(index, "nomkstream") {
            create = false;
            index += 1;
        } else if let Some(found) = IdempotencyKey::parse(call, index)? {
            index = found.args.end;
            if idempotency_key.replace(found).is_some() {
                return Err(DUPLICATE_IDMP_OPTION_ERROR);
            }
        } else {
            id = Some(parse_id(call.args.get(index))?);
            break;
        }
    }
    if idempotency_key.is_some() && id.is_some() && !call.keys.is_replaying() {
        return Err(AUTO_ID_REQUIRED_ERROR);
    }
    let references = options.references;
    let trim = options.finish(call, false)?;
    Ok(XaddArgs {
        create,
        id,
        trim,
        references,
        idempotency_key,
        first_field: (index + 1).min(call.args.len()),
    })
}

fn block_limits(call: &Call<'_>) -> BlockLimits {
    let packed = &call.server.config.packed;
    BlockLimits {
        bytes: packed.stream_node_max_bytes as usize,
        entries: packed.stream_node_max_entries as u64,
    }
}

/// Computes the ID of a new entry. An explicit ID may be too low; `Log::append` checks that.
fn next_id(log: &Log, requested: Option<ParsedId>, now_ms: u64) -> Result<StreamId, CommandError> {
    let next = log.last_id.next().ok_or(IDS_EXHAUSTED_ERROR)?;
    Ok(match requested {
        None if now_ms > log.last_id.ms => StreamId::new(now_ms, 0),
        None => next,
        Some(ParsedId::Full(id)) => id,
        Some(ParsedId::MsOnly(ms)) => StreamId::new(ms, 0),
        Some(ParsedId::AutoSeq(ms)) if ms == log.last_id.ms => {
            if next.ms == ms {
                next
            } else {
                return Err(ID_TOO_SMALL_ERROR);
            }
        }
        Some(ParsedId::AutoSeq(ms)) => StreamId::new(ms, 0),
    })
}

pub(super) const TABLE: &[Command] = &[Command::new("xadd", -5, Group::Stream, xadd)
    .flags(STORE_FLAGS)
    .keys(&[KeySpec::one(1, UPDATE_KEY_FLAGS).notes("Trimming can remove existing entries.")])
    .tips(&["nondeterministic_output"])
    .usage(
        "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] \
             <* | id> field value [field value ...]",
    )
    .with_docs("5.0.0", "Append an entry to a stream, creating the stream if needed and optionally trimming it.")];

#[cfg(test)]
mod tests {
    use crate::testing::{Node, START_MS};

    #[test]
    fn generated_id_uses_the_clock_unless_the_last_id_is_later() {
        let mut node = Node::standalone();
        let id = format!("{START_MS}-0");
        assert_eq!(node.run("XADD s * a b"), format!("${}\r\n{id}\r\n", id.len()));
        assert_eq!(node.run("XADD s * a b"), format!("${}\r\n{START_MS}-1\r\n", id.len()));
        node.advance_ms(5);
        assert_eq!(node.run("XADD s * a b"), format!("${}\r\n{}-0\r\n", id.len(), START_MS + 5));
        node.expect(&[
            (
                "XADD s 9000000000000-18446744073709551615 a b",
                "$34\r\n9000000000000-18446744073709551615\r\n",
            ),
            ("XADD s * a b", "$15\r\n9000000000001-0\r\n"),
            ("XADD s 9000000000001-* a b", "$15\r\n9000000000001-1\r\n"),
            ("XLEN s", ":6\r\n"),
            ("OBJECT ENCODING s", "$6\r\nstream\r\n"),
            ("TYPE s", "+stream\r\n"),
        ]);
    }

    #[test]
    fn trimming_keeps_the_stream_key_and_frees_entries_incrementally() {
        let mut node = Node::standalone();
        let before = node.run("MEMORY USAGE s");
        node.expect(&[
            ("XADD s MAXLEN 0 1-1 a b", "$3\r\n1-1\r\n"),
            ("XLEN s", ":0\r\n"),
            (
                "XADD s 1-1 a b",
                "-ERR The ID specified in XADD is equal or smaller than the target stream top item\r\n",
            ),
            ("XADD t NOMKSTREAM 1-1 a b", "$-1\r\n"),
            ("XDEL s 1-1", ":0\r\n"),
            ("DEL s", ":1\r\n"),
        ]);
        assert_eq!(node.run("MEMORY USAGE s"), before);
        for seq in 1..=20_000 {
            node.run(&format!("XADD s 1-{seq} name value"));
        }
        node.expect(&[("XTRIM s MAXLEN 5", ":19995\r\n"), ("DEL s", ":1\r\n")]);
        let mut steps = 0;
        while node.core.keyspace.free_step(1_000) {
            steps += 1;
        }
        assert!((10..100).contains(&steps), "{steps}");
    }
}
