//! Argument parsing for XREAD and XREADGROUP.

use super::access::{count_option, quoting, stream, strict_id};
use crate::collections::stream::{Log, StreamId};
use crate::command_table::CommandError;
use crate::commands::call::Call;
use crate::commands::timeout::Timeout;
use crate::resp::parse_i64;

/// A parsed XREAD or XREADGROUP. Arguments are validated in the same order as in Redis.
pub(super) struct Request<'a> {
    /// Index of the first key. The keys are followed by the same number of IDs.
    pub first_key: usize,
    pub stream_count: usize,
    /// Maximum number of entries per stream.
    pub limit: usize,
    /// The group name and consumer name, for XREADGROUP.
    pub reader: Option<(&'a [u8], &'a [u8])>,
    pub no_ack: bool,
    /// CLAIM: also claim pending entries that have been idle for this long.
    pub min_idle_ms: Option<i64>,
    /// The BLOCK timeout; `None` means that the command does not block.
    pub timeout: Option<Timeout>,
}

/// Where reading a stream starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    After(StreamId),
    /// `>`: after the group's last delivered ID.
    New,
}

impl<'a> Request<'a> {
    /// Parses the arguments. `grouped` is true for XREADGROUP.
    ///
    /// # Errors
    /// Returns Redis's errors for invalid arguments, and for XREADGROUP options given to XREAD.
    pub fn parse(call: &Call<'a>, grouped: bool) -> Result<Self, CommandError> {
        let args = call.args;
        let mut request = Self {
            first_key: 0,
            stream_count: 0,
            limit: usize::MAX,
            reader: None,
            no_ack: false,
            min_idle_ms: None,
            timeout: None,
        };
        let mut index = 1;
        while index < args.len() && request.first_key == 0 {
            let more = args.len() - index - 1;
            if more >= 1 && call.is_word(index, "block") {
                request.timeout = Some(Timeout::from_milliseconds(args.get(index + 1), call.now)?);
                index += 2;
            } else if more >= 1 && call.is_word(index, "count") {
                request.limit = match count_option(call, index + 1)? {
                    0 => usize::MAX,
                    limit => limit,
                };
                index += 2;
            } else if more >= 1 && call.is_word(index, "streams") {
                request.first_key = index + 1;
                if more % 2 == 1 {
                    return Err(unbalanced(call, grouped));
                }
                request.stream_count = more / 2;
            } else if more >= 2 && call.is_word(index, "group") {
                if !grouped {
                    return Err(only_for_groups("GROUP"));
                }
                request.reader = Some((args.get(index + 1), args.get(index + 2)));
                index += 3;
            } else if more >= 1 && call.is_word(index, "claim") {
                if !grouped {
                    return Err(only_for_groups("CLAIM"));
                }
                request.min_idle_ms = Some(min_idle_ms(args.get(index + 1))?);
                index += 2;
            } else if call.is_word(index, "noack") {
                if !grouped {
                    return Err(only_for_groups("NOACK"));
                }
                request.no_ack = true;
                index += 1;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        if request.first_key == 0 {
            return Err(CommandError::SYNTAX);
        }
        if grouped && request.reader.is_none() {
            return Err(CommandError::text("ERR Missing GROUP option for XREADGROUP"));
        }
        Ok(request)
    }
}

fn min_idle_ms(text: &[u8]) -> Result<i64, CommandError> {
    const NO_INTEGER: CommandError =
        CommandError::text("ERR min-idle-time is not an integer or out of range");
    let min_idle_ms = parse_i64(text).ok_or(NO_INTEGER)?;
    if min_idle_ms < 0 {
        return Err(CommandError::text("ERR min-idle-time must be a positive integer"));
    }
    Ok(min_idle_ms)
}

fn unbalanced(call: &Call<'_>, grouped: bool) -> CommandError {
    let (name, symbol) = (call.spec.name, if grouped { '>' } else { '$' });
    CommandError::new(format!(
        "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{symbol}' must be specified."
    ))
}

fn only_for_groups(option: &str) -> CommandError {
    CommandError::new(format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    ))
}

/// Resolves the start ID of stream number `index`. For XREADGROUP, also checks that the key and the group
/// exist.
pub(super) fn start_of(
    call: &mut Call<'_>,
    request: &Request<'_>,
    index: usize,
) -> Result<Start, CommandError> {
    let key_at = request.first_key + index;
    let key = call.key(key_at);
    let text = call.args.get(key_at + request.stream_count);
    let before = remembered(call, index);
    let found = stream(&mut call.keys, &key)?;
    if let Some((group, _)) = request.reader {
        if found.is_none_or(|stream| stream.groups.get(group).is_none()) {
            return Err(quoting(&[
                b"NOGROUP No such key '",
                key.bytes,
                b"' or consumer group '",
                group,
                b"' in XREADGROUP with GROUP option",
            ]));
        }
        return match text {
            b">" => Ok(Start::New),
            b"$" | b"+" => Err(meaningless(char::from(text[0]))),
            // Redis represents `>` internally as the maximum ID, so treat that ID the same way.
            _ => Ok(Some(strict_id(text, 0)?)
                .filter(|id| *id < StreamId::MAX)
                .map_or(Start::New, Start::After)),
        };
    }
    Ok(Start::After(match text {
        b"$" => before.unwrap_or_else(|| found.map_or(StreamId::MIN, |stream| stream.log.last_id)),
        b"+" => found.map_or(StreamId::MIN, |stream| before_last(&stream.log)),
        b">" => {
            return Err(CommandError::text(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
            ));
        }
        _ => strict_id(text, 0)?,
    }))
}

fn meaningless(symbol: char) -> CommandError {
    CommandError::new(format!(
        "ERR The {symbol} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer \
         by specifying a proper ID, or use the > ID to get new messages. The {symbol} ID would just return an empty \
         result set."
    ))
}

/// Returns the ID just before the last entry, so that reading after it yields only that entry.
fn before_last(log: &Log) -> StreamId {
    let last = log.range_backward(StreamId::MIN, StreamId::MAX).next();
    last.and_then(|entry| entry.id.previous()).unwrap_or(log.last_id)
}

/// Encodes the resolved start IDs for the retry of a blocked command, when `$` would resolve to a later ID.
pub(super) fn memo_of(starts: &[Start]) -> Vec<u64> {
    let numbers = |start: &Start| match start {
        Start::After(id) => [id.ms, id.seq],
        Start::New => [0, 0],
    };
    starts.iter().flat_map(numbers).collect()
}

/// Returns the start ID of stream number `index` that the first attempt saved.
fn remembered(call: &Call<'_>, index: usize) -> Option<StreamId> {
    let numbers = call.memo()?.get(2 * index..2 * index + 2)?;
    Some(StreamId::new(numbers[0], numbers[1]))
}
