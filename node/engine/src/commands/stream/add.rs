//! XADD.

use super::access::{parsed_id, reply_id, stream_mut};
use super::idempotent::{NO_AUTO_ID, Origin, TWO_ORIGINS};
use super::trim::{TrimOptions, Trimmed, dispose, trim};
use super::{STORE, UPDATE, new_stream, store};
use crate::collections::stream::{
    AppendError, BlockLimits, ID_TEXT_BYTES_MAX, Log, ParsedId, References, Stream, StreamId, Trim,
};
use crate::command_table::{CommandError, Group, KeySpec};
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::config::EventClass;

const ZERO_ID: CommandError = CommandError::text("ERR The ID specified in XADD must be greater than 0-0");

const EXHAUSTED: CommandError =
    CommandError::text("ERR The stream has exhausted the last possible ID, unable to add more items");

const TOO_LARGE: CommandError = CommandError::text("ERR Elements are too large to be stored");

const NOT_ABOVE: CommandError =
    CommandError::text("ERR The ID specified in XADD is equal or smaller than the target stream top item");

/// The XADD options and ID, which precede the fields.
struct Addition<'a> {
    /// Whether to create the stream if it is missing. NOMKSTREAM clears this.
    create: bool,
    /// `None` for `*`: generate the ID from the current time.
    id: Option<ParsedId>,
    trim: Option<Trim>,
    references: Option<References>,
    /// IDMP or IDMPAUTO: if the producer has already added this entry, reply with its existing ID.
    origin: Option<Origin<'a>>,
    /// Index of the first field name.
    first_field: usize,
}

/// XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]]
/// <* | id> field value [field value ...]
fn xadd(call: &mut Call<'_>) -> CommandResult {
    let addition = read_addition(call)?;
    let field_count = call.args.len() - addition.first_field;
    if field_count < 2 || field_count % 2 == 1 {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    if addition.id.and_then(|id| id.with_seq(0)) == Some(StreamId::MIN) {
        return Err(ZERO_ID);
    }
    let key = call.key(1);
    let (now_ms, args) = (call.now.unix_ms() as u64, call.args);
    let limits = block_limits(call);
    let words = args.iter_from(addition.first_field);
    let own_id = addition.origin.as_ref().map(|origin| (origin.producer, origin.own_id(words.clone())));
    if let Some((producer, own_id)) = &own_id
        && let Some(stream) = stream_mut(&mut call.keys, &key)?
        && let Some(producers) = &mut stream.producers
        && let Some(id) = producers.find(producer, own_id, now_ms)
    {
        producers.duplicates += 1;
        reply_id(call.reply, id);
        return Ok(());
    }
    if own_id.is_some() && addition.id.is_none() && call.keys.are_done_again() {
        // Redis replicates an added entry with its explicit ID and a duplicate verbatim. A replayed `*` is
        // therefore a duplicate.
        call.reply.null();
        return Ok(());
    }
    let add = |stream: &mut Stream| {
        let id = next_id(&stream.log, addition.id, now_ms)?;
        stream.log.append(id, words, limits).map_err(|error| match error {
            AppendError::NotAbove => NOT_ABOVE,
            AppendError::TooLarge => TOO_LARGE,
        })?;
        let trimmed =
            addition.trim.map(|asked| trim(stream, &asked, addition.references)).unwrap_or_default();
        Ok::<_, CommandError>((id, trimmed))
    };
    let (id, trimmed) = match stream_mut(&mut call.keys, &key)? {
        Some(stream) => add(stream)?,
        None if !addition.create => {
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
    call.changed(EventClass::STREAM, "xadd", &key);
    if trimmed.removed > 0 {
        call.noted(EventClass::STREAM, "xtrim", &key);
    }
    replicate_added(call, &addition, id, &trimmed);
    if let Some((producer, own_id)) = own_id {
        if let Some(stream) = stream_mut(&mut call.keys, &key)? {
            stream.producers.get_or_insert_default().add(producer, &own_id, id);
        }
        let mut buffer = [0; ID_TEXT_BYTES_MAX];
        call.replicate(&[b"XIDMPRECORD", key.bytes, producer, &own_id, id.write(&mut buffer)]);
    }
    dispose(&mut call.keys, trimmed.remains);
    reply_id(call.reply, id);
    Ok(())
}

/// Replicates XADD with the assigned ID and an exact trimming threshold.
fn replicate_added(call: &mut Call<'_>, addition: &Addition<'_>, id: StreamId, trimmed: &Trimmed) {
    if !call.is_replicated {
        return;
    }
    let mut buffer = [0; ID_TEXT_BYTES_MAX];
    let id = id.write(&mut buffer);
    let args = call.args;
    let id_index = addition.first_field - 1;
    let is_approximate = addition.trim.is_some_and(|asked| asked.approximate);
    if !is_approximate && addition.references.is_none() {
        let words =
            args.iter_from(0).enumerate().map(|(index, word)| if index == id_index { id } else { word });
        match &addition.origin {
            None => call.replicate_words(words),
            Some(origin) => {
                let words = words.enumerate().filter(|(index, _)| !origin.words.contains(index));
                call.replicate(&words.map(|(_, word)| word).collect::<Vec<_>>());
            }
        }
        return;
    }
    let (name, bound) = trimmed.exact_bound();
    let mut words: Vec<&[u8]> = vec![b"XADD", args.get(1)];
    if !addition.create {
        words.push(b"NOMKSTREAM");
    }
    if addition.trim.is_some() {
        words.extend([name, b"=", &bound]);
    }
    words.push(id);
    words.extend(args.iter_from(addition.first_field));
    call.replicate(&words);
    trimmed.replicate_references(call, args.get(1));
}

/// Parses the options and ID of XADD.
fn read_addition<'a>(call: &Call<'a>) -> Result<Addition<'a>, CommandError> {
    let mut options = TrimOptions::default();
    let (mut create, mut id, mut origin) = (true, None, None);
    let mut index = 2;
    while index < call.args.len() {
        if call.args.get(index) == b"*" {
            break;
        }
        if let Some(next) = options.read(call, index)? {
            index = next;
        } else if call.is_word(index, "nomkstream") {
            create = false;
            index += 1;
        } else if let Some(found) = Origin::read(call, index)? {
            index = found.words.end;
            if origin.replace(found).is_some() {
                return Err(TWO_ORIGINS);
            }
        } else {
            id = Some(parsed_id(call.args.get(index))?);
            break;
        }
    }
    if origin.is_some() && id.is_some() && !call.keys.are_done_again() {
        return Err(NO_AUTO_ID);
    }
    let references = options.references;
    let trim = options.finish(call, false)?;
    Ok(Addition { create, id, trim, references, origin, first_field: (index + 1).min(call.args.len()) })
}

fn block_limits(call: &Call<'_>) -> BlockLimits {
    let packed = &call.server.config.packed;
    BlockLimits {
        bytes: packed.stream_node_max_bytes as usize,
        entries: packed.stream_node_max_entries as u64,
    }
}

/// Computes the ID of a new entry. An explicit ID may be too low; `Log::append` checks that.
fn next_id(log: &Log, asked: Option<ParsedId>, now_ms: u64) -> Result<StreamId, CommandError> {
    let next = log.last_id.next().ok_or(EXHAUSTED)?;
    Ok(match asked {
        None if now_ms > log.last_id.ms => StreamId::new(now_ms, 0),
        None => next,
        Some(ParsedId::Whole(id)) => id,
        Some(ParsedId::Time(ms)) => StreamId::new(ms, 0),
        Some(ParsedId::AnyInTime(ms)) if ms == log.last_id.ms => {
            if next.ms == ms {
                next
            } else {
                return Err(NOT_ABOVE);
            }
        }
        Some(ParsedId::AnyInTime(ms)) => StreamId::new(ms, 0),
    })
}

pub(super) const TABLE: &[Command] = &[Command::new("xadd", -5, Group::Stream, xadd)
    .flags(STORE)
    .keys(&[KeySpec::one(1, UPDATE).notes("Trimming can remove existing entries.")])
    .tips(&["nondeterministic_output"])
    .usage(
        "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] \
             <* | id> field value [field value ...]",
    )
    .about("5.0.0", "Append an entry to a stream, creating the stream if needed and optionally trimming it.")];

#[cfg(test)]
mod tests {
    use crate::testing::{Node, START_MS};

    #[test]
    fn generated_id_uses_the_clock_unless_the_last_id_is_later() {
        let mut node = Node::alone();
        let id = format!("{START_MS}-0");
        assert_eq!(node.run("XADD s * a b"), format!("${}\r\n{id}\r\n", id.len()));
        assert_eq!(node.run("XADD s * a b"), format!("${}\r\n{START_MS}-1\r\n", id.len()));
        node.wait_ms(5);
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
    fn empty_stream_keeps_its_key_and_removed_entries_are_freed_in_steps() {
        let mut node = Node::alone();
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
