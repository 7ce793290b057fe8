//! Argument parsing for XREAD and XREADGROUP.

use pycluster_protocol::{CommandError, Timeout};
use pycluster_resp::parse_i64;
use pycluster_store::collections::stream::{Log, StreamId};

use super::access::{error_from_pieces, lookup_stream, parse_count, parse_strict_id};
use crate::call::Call;

/// A parsed XREAD or XREADGROUP. Arguments are validated in the same order as in Redis.
pub(super) struct ReadRequest<'a> {
    /// Index of the first key. The keys are followed by the same number of IDs.
    pub(crate) first_key: usize,
    pub(crate) stream_count: usize,
    /// Maximum number of entries per stream.
    pub limit: usize,
    /// The group name and consumer name, for XREADGROUP.
    pub(crate) group_and_consumer: Option<(&'a [u8], &'a [u8])>,
    pub(crate) no_ack: bool,
    /// CLAIM: also claim pending entries that have been idle for this long.
    pub(crate) min_idle_ms: Option<i64>,
    /// The BLOCK timeout; `None` means that the command does not block.
    pub timeout: Option<Timeout>,
}

/// Where reading a stream starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadStart {
    After(StreamId),
    /// `>`: after the group's last delivered ID.
    New,
}

impl<'a> ReadRequest<'a> {
    /// Parses the arguments. `is_xreadgroup` is true for XREADGROUP.
    ///
    /// # Errors
    /// Returns Redis's errors for invalid arguments, and for XREADGROUP options given to XREAD.
    pub(super) fn parse(call: &Call<'a>, is_xreadgroup: bool) -> Result<Self, CommandError> {
        let args = call.args;
        let mut request = Self {
            first_key: 0,
            stream_count: 0,
            limit: usize::MAX,
            group_and_consumer: None,
            no_ack: false,
            min_idle_ms: None,
            timeout: None,
        };
        let mut index = 1;
        while index < args.len() && request.first_key == 0 {
            let remaining = args.len() - index - 1;
            if remaining >= 1 && call.is_keyword(index, "block") {
                request.timeout = Some(Timeout::from_milliseconds(args.get(index + 1), call.now)?);
                index += 2;
            } else if remaining >= 1 && call.is_keyword(index, "count") {
                request.limit = match parse_count(call, index + 1)? {
                    0 => usize::MAX,
                    limit => limit,
                };
                index += 2;
            } else if remaining >= 1 && call.is_keyword(index, "streams") {
                request.first_key = index + 1;
                if remaining % 2 == 1 {
                    return Err(unbalanced_streams_error(call, is_xreadgroup));
                }
                request.stream_count = remaining / 2;
            } else if remaining >= 2 && call.is_keyword(index, "group") {
                if !is_xreadgroup {
                    return Err(xreadgroup_only_error("GROUP"));
                }
                request.group_and_consumer = Some((args.get(index + 1), args.get(index + 2)));
                index += 3;
            } else if remaining >= 1 && call.is_keyword(index, "claim") {
                if !is_xreadgroup {
                    return Err(xreadgroup_only_error("CLAIM"));
                }
                request.min_idle_ms = Some(min_idle_ms(args.get(index + 1))?);
                index += 2;
            } else if call.is_keyword(index, "noack") {
                if !is_xreadgroup {
                    return Err(xreadgroup_only_error("NOACK"));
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
        if is_xreadgroup && request.group_and_consumer.is_none() {
            return Err(CommandError::from_static("ERR Missing GROUP option for XREADGROUP"));
        }
        Ok(request)
    }
}

fn min_idle_ms(text: &[u8]) -> Result<i64, CommandError> {
    const NOT_AN_INTEGER_ERROR: CommandError =
        CommandError::from_static("ERR min-idle-time is not an integer or out of range");
    let min_idle_ms = parse_i64(text).ok_or(NOT_AN_INTEGER_ERROR)?;
    if min_idle_ms < 0 {
        return Err(CommandError::from_static("ERR min-idle-time must be a positive integer"));
    }
    Ok(min_idle_ms)
}

fn unbalanced_streams_error(call: &Call<'_>, is_xreadgroup: bool) -> CommandError {
    let (name, symbol) = (call.spec.name, if is_xreadgroup { '>' } else { '$' });
    CommandError::new(format!(
        "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{symbol}' must be specified."
    ))
}

fn xreadgroup_only_error(option: &str) -> CommandError {
    CommandError::new(format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    ))
}

/// Resolves the start ID of stream number `index`. For XREADGROUP, also checks that the key and the group
/// exist.
pub(super) fn resolve_start(
    call: &mut Call<'_>,
    request: &ReadRequest<'_>,
    index: usize,
) -> Result<ReadStart, CommandError> {
    let key_index = request.first_key + index;
    let key = call.key(key_index);
    let text = call.args.get(key_index + request.stream_count);
    let saved_id = saved_start(call, index);
    let found = lookup_stream(&mut call.keys, &key)?;
    if let Some((group, _)) = request.group_and_consumer {
        if found.is_none_or(|stream| stream.groups.get(group).is_none()) {
            return Err(error_from_pieces(&[
                b"NOGROUP No such key '",
                key.bytes,
                b"' or consumer group '",
                group,
                b"' in XREADGROUP with GROUP option",
            ]));
        }
        return match text {
            b">" => Ok(ReadStart::New),
            b"$" | b"+" => Err(meaningless_id_error(char::from(text[0]))),
            // Redis represents `>` internally as the maximum ID, so treat that ID the same way.
            _ => Ok(Some(parse_strict_id(text, 0)?)
                .filter(|id| *id < StreamId::MAX)
                .map_or(ReadStart::New, ReadStart::After)),
        };
    }
    Ok(ReadStart::After(match text {
        b"$" => saved_id.unwrap_or_else(|| found.map_or(StreamId::MIN, |stream| stream.log.last_id)),
        b"+" => found.map_or(StreamId::MIN, |stream| id_before_last_entry(&stream.log)),
        b">" => {
            return Err(CommandError::from_static(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
            ));
        }
        _ => parse_strict_id(text, 0)?,
    }))
}

fn meaningless_id_error(symbol: char) -> CommandError {
    CommandError::new(format!(
        "ERR The {symbol} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer \
         by specifying a proper ID, or use the > ID to get new messages. The {symbol} ID would just return an empty \
         result set."
    ))
}

/// Returns the ID just before the last entry, so that reading after it yields only that entry.
fn id_before_last_entry(log: &Log) -> StreamId {
    let last = log.range_backward(StreamId::MIN, StreamId::MAX).next();
    last.and_then(|entry| entry.id.previous()).unwrap_or(log.last_id)
}

/// Encodes the resolved start IDs for the retry of a blocked command. By then, `$` would resolve to a later
/// ID.
pub(super) fn encode_starts(starts: &[ReadStart]) -> Vec<u64> {
    let numbers = |start: &ReadStart| match start {
        ReadStart::After(id) => [id.ms, id.seq],
        ReadStart::New => [0, 0],
    };
    starts.iter().flat_map(numbers).collect()
}

/// Returns the start ID of stream number `index` that the first attempt saved.
fn saved_start(call: &Call<'_>, index: usize) -> Option<StreamId> {
    let numbers = call.saved_blocking_state()?.get(2 * index..2 * index + 2)?;
    Some(StreamId::new(numbers[0], numbers[1]))
}
