//! HOTKEYS: tracking sessions that find the keys that use the most CPU time and network bandwidth.

use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex, SlotSet};
use pycluster_resp::{Reply, parse_i64};
use pycluster_server::observe::hot_keys::{HotKeysOptions, HotKeysSession, Metrics};

use super::{hotkeys_sample, hotkeys_top};
use crate::call::{Call, CommandResult};
use crate::shared::help;
use crate::{Command, Handler};

const ALREADY_ACTIVE_ERROR: CommandError =
    CommandError::from_static("ERR hotkey tracking session already in progress");
const NO_METRICS_ERROR: CommandError = CommandError::from_static("ERR METRICS parameter is required");
const INVALID_METRICS_COUNT_ERROR: CommandError =
    CommandError::from_static("ERR METRICS count must be > 0 and <= 2");
const INVALID_COUNT_ERROR: CommandError = CommandError::from_static("ERR COUNT must be between 1 and 64");
const INVALID_DURATION_ERROR: CommandError =
    CommandError::from_static("ERR DURATION must be between 1 and 1000000");
const INVALID_SAMPLE_ERROR: CommandError = CommandError::from_static("ERR SAMPLE ratio must be positive");
const INVALID_SLOTS_COUNT_ERROR: CommandError =
    CommandError::from_static("ERR SLOTS count must be between 1 and 16384");

/// HOTKEYS START METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot
/// [slot ...]]
fn start(call: &mut Call<'_>) -> CommandResult {
    if call.server.monitoring.hot_keys.session.as_ref().is_some_and(|tally| tally.is_active(call.now)) {
        return Err(ALREADY_ACTIVE_ERROR);
    }
    let options = parse_options(call)?;
    call.server.monitoring.hot_keys.session = Some(Box::new(HotKeysSession::new(options, call.now)));
    call.server.update_command_recording();
    call.reply.ok();
    Ok(())
}

fn parse_options(call: &Call<'_>) -> Result<HotKeysOptions, CommandError> {
    if call.args.len() < 4 || !call.is_keyword(2, "METRICS") {
        return Err(NO_METRICS_ERROR);
    }
    let metrics_count = parse_in_range(call, 3, 1..=2).ok_or(INVALID_METRICS_COUNT_ERROR)? as usize;
    let mut options = HotKeysOptions {
        metrics: parse_metrics(call, metrics_count)?,
        count: 10,
        duration_ms: 0,
        sample_ratio: 1,
        slots: None,
    };
    let mut index = 4 + metrics_count;
    while index < call.args.len() {
        if index + 1 == call.args.len() {
            return Err(CommandError::SYNTAX);
        }
        if call.is_keyword(index, "COUNT") {
            options.count = parse_in_range(call, index + 1, 1..=64).ok_or(INVALID_COUNT_ERROR)? as usize;
        } else if call.is_keyword(index, "DURATION") {
            options.duration_ms =
                parse_in_range(call, index + 1, 1..=1_000_000).ok_or(INVALID_DURATION_ERROR)? * 1_000;
        } else if call.is_keyword(index, "SAMPLE") {
            options.sample_ratio =
                parse_in_range(call, index + 1, 1..=i64::from(i32::MAX)).ok_or(INVALID_SAMPLE_ERROR)?;
        } else if call.is_keyword(index, "SLOTS") {
            let (slots, count) = parse_slots(call, index + 1, options.slots.is_some())?;
            options.slots = Some(slots);
            index += count;
        } else {
            return Err(CommandError::SYNTAX);
        }
        index += 2;
    }
    Ok(options)
}

fn parse_in_range(call: &Call<'_>, index: usize, range: std::ops::RangeInclusive<i64>) -> Option<u64> {
    parse_i64(call.args.get(index)).filter(|number| range.contains(number)).map(i64::unsigned_abs)
}

/// Parses the metrics, which start at argument 4. Unknown metrics are ignored for forward compatibility,
/// provided that at least one metric is known.
fn parse_metrics(call: &Call<'_>, count: usize) -> Result<Metrics, CommandError> {
    let mut metrics = Metrics::default();
    for index in (4..call.args.len()).take(count) {
        for (metric, wanted) in [("CPU", &mut metrics.cpu), ("NET", &mut metrics.net)] {
            if call.is_keyword(index, metric) && std::mem::replace(wanted, true) {
                return Err(CommandError::new(format!("ERR METRICS {metric} defined more than once!")));
            }
        }
    }
    if call.args.len() < 4 + count {
        return Err(CommandError::from_static(
            "ERR METRICS count does not match number of metric types provided",
        ));
    }
    if metrics == Metrics::default() {
        return Err(CommandError::from_static("ERR METRICS no valid metrics passed. Supported: CPU|NET"));
    }
    Ok(metrics)
}

/// Parses the slot count at argument `index` and the slots after it. Returns the slots and their count.
fn parse_slots(call: &Call<'_>, index: usize, already_given: bool) -> Result<(SlotSet, usize), CommandError> {
    if !call.server.identity.cluster {
        return Err(CommandError::from_static("ERR SLOTS parameter cannot be used in non-cluster mode"));
    }
    if already_given {
        return Err(CommandError::from_static("ERR SLOTS parameter already specified"));
    }
    let count =
        parse_in_range(call, index, 1..=i64::from(SLOT_COUNT)).ok_or(INVALID_SLOTS_COUNT_ERROR)? as usize;
    if index + count >= call.args.len() {
        return Err(CommandError::from_static("ERR not enough slot numbers provided"));
    }
    let (mut found, mut has_duplicate) = (SlotSet::default(), false);
    for index in index + 1..=index + count {
        let slot = parse_i64(call.args.get(index)).and_then(|slot| u16::try_from(slot).ok());
        let slot = slot.and_then(SlotIndex::new).ok_or(CommandError::INVALID_SLOT)?;
        if !call.server.ownership.topology.owns(slot) {
            return Err(CommandError::new(format!("ERR slot {} not handled by this node", slot.get())));
        }
        has_duplicate |= found.contains(slot);
        found.insert(slot);
    }
    if has_duplicate {
        Err(CommandError::from_static("ERR duplicate slot number"))
    } else {
        Ok((found, count))
    }
}

/// HOTKEYS STOP
fn stop(call: &mut Call<'_>) -> CommandResult {
    let was_active =
        call.server.monitoring.hot_keys.session.as_mut().is_some_and(|tally| tally.stop(call.now));
    if was_active {
        call.reply.ok();
    } else {
        call.reply.null();
    }
    call.server.update_command_recording();
    Ok(())
}

/// HOTKEYS RESET
fn reset(call: &mut Call<'_>) -> CommandResult {
    if call.server.monitoring.hot_keys.session.as_ref().is_some_and(|tally| tally.is_active(call.now)) {
        return Err(CommandError::from_static(
            "ERR hotkey tracking session in progress, stop tracking first",
        ));
    }
    call.server.monitoring.hot_keys.session = None;
    call.reply.ok();
    Ok(())
}

/// HOTKEYS GET
fn get(call: &mut Call<'_>) -> CommandResult {
    let Some(tally) = &call.server.monitoring.hot_keys.session else {
        call.reply.null();
        return Ok(());
    };
    let Metrics { cpu, net } = tally.options.metrics;
    let has_slots = tally.options.slots.is_some();
    let is_sampled = has_slots && tally.options.sample_ratio > 1;
    // The map is wrapped in an array, so that clients can merge the replies of several nodes.
    call.reply.array(1);
    let header = call.reply.begin_aggregate();
    let mut fields = 0;
    let mut name = |reply: &mut Reply, name: &str| {
        reply.bulk(name.as_bytes());
        fields += 1;
    };
    let head = [
        ("tracking-active", u64::from(tally.is_active(call.now))),
        ("sample-ratio", tally.options.sample_ratio),
    ];
    for (field, value) in head {
        name(call.reply, field);
        call.reply.integer(value as i64);
    }
    name(call.reply, "selected-slots");
    let topology = &call.server.ownership.topology;
    let is_selected = |slot: SlotIndex| match &tally.options.slots {
        Some(slots) => slots.contains(slot),
        None => !call.server.identity.cluster || topology.owns(slot),
    };
    write_ranges(call.reply, is_selected);
    let cpu_times = tally.cpu_times();
    let stats = [
        (is_sampled, "sampled-commands-selected-slots-us", tally.time_us.sampled as i64),
        (has_slots, "all-commands-selected-slots-us", tally.time_us.selected as i64),
        (true, "all-commands-all-slots-us", tally.time_us.all as i64),
        (is_sampled, "net-bytes-sampled-commands-selected-slots", tally.bytes.sampled as i64),
        (has_slots, "net-bytes-all-commands-selected-slots", tally.bytes.selected as i64),
        (true, "net-bytes-all-commands-all-slots", tally.bytes.all as i64),
        (true, "collection-start-time-unix-ms", tally.started.unix_ms()),
        (true, "collection-duration-ms", tally.duration_ms(call.now) as i64),
        (cpu, "total-cpu-time-user-ms", (cpu_times.user_s * 1_000.0) as i64),
        (cpu, "total-cpu-time-sys-ms", (cpu_times.system_s * 1_000.0) as i64),
        (net, "total-net-bytes", tally.bytes_of_keys as i64),
    ];
    for (_, field, value) in stats.into_iter().filter(|(is_wanted, ..)| *is_wanted) {
        name(call.reply, field);
        call.reply.integer(value);
    }
    for (_, field, keys) in [
        (cpu, "by-cpu-time-us", tally.top_keys_by_cpu_time()),
        (net, "by-net-bytes", tally.top_keys_by_net_bytes()),
    ]
    .into_iter()
    .filter(|(is_wanted, ..)| *is_wanted)
    {
        name(call.reply, field);
        call.reply.array(2 * keys.len());
        for (key, count) in keys {
            call.reply.bulk(key);
            call.reply.integer(count as i64);
        }
    }
    call.reply.end_map(header, fields);
    Ok(())
}

/// Writes slots as ranges: `[slot]` for a single slot, `[first, last]` for consecutive slots.
fn write_ranges(reply: &mut Reply, is_selected: impl Fn(SlotIndex) -> bool) {
    let mut ranges: Vec<(u16, u16)> = Vec::new();
    for slot in SlotIndex::all().filter(|slot| is_selected(*slot)).map(SlotIndex::get) {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == slot => *last = slot,
            _ => ranges.push((slot, slot)),
        }
    }
    reply.array(ranges.len());
    for (first, last) in ranges {
        let slots: &[u16] = if first == last { &[first] } else { &[first, last] };
        reply.array(slots.len());
        slots.iter().for_each(|slot| reply.integer(i64::from(*slot)));
    }
}

const fn row(name: &'static str, arity: i32, handler: Handler) -> Command {
    Command::new(name, arity, Group::Server, handler)
        .flags(Flags::ADMIN.union(Flags::NOSCRIPT))
        .tips(&["request_policy:special"])
}

pub(super) const TABLE: &[Command] = &[Command::container(
    "hotkeys",
    Group::Server,
    &[
        row("hotkeys|get", 2, get)
            .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
            .with_docs("8.6.0", "Return the tracking session's statistics and top keys."),
        help::row("hotkeys|help", Group::Server, "8.6.1"),
        row("hotkeys|reset", 2, reset).with_docs("8.6.0", "Discard the results of the last tracking session."),
        hotkeys_sample::ROW,
        row("hotkeys|start", -2, start)
            .usage(
                "METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot [slot ...]]",
            )
            .with_docs("8.6.0", "Start tracking CPU time and network bytes per key."),
        row("hotkeys|stop", 2, stop).with_docs("8.6.0", "Stop tracking and keep the results."),
        hotkeys_top::ROW,
    ],
)
.with_docs("8.6.0", "Find the most heavily used keys.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn hotkeys_session_counts_bytes_per_key_until_stopped() {
        let mut node = Node::standalone();
        node.expect(&[
            ("HOTKEYS GET", "$-1\r\n"),
            ("HOTKEYS STOP", "$-1\r\n"),
            ("HOTKEYS START METRICS 1 NET COUNT 2", "+OK\r\n"),
            ("HOTKEYS RESET", "-ERR hotkey tracking session in progress, stop tracking first\r\n"),
            ("SET k1 v", "+OK\r\n"),
            ("GET k1", "$1\r\nv\r\n"),
            ("MSET a 1 b 2", "+OK\r\n"),
            ("HOTKEYS STOP", "+OK\r\n"),
            ("GET k1", "$1\r\nv\r\n"),
        ]);
        let reply = node.run("HOTKEYS GET");
        // `k1` has 33 + 28 bytes. `a` and `b` share 47 bytes.
        assert!(
            reply.ends_with("$12\r\nby-net-bytes\r\n*4\r\n$2\r\nk1\r\n:61\r\n$1\r\na\r\n:23\r\n"),
            "{reply}"
        );
        assert!(reply.contains("$14\r\nselected-slots\r\n*1\r\n*2\r\n:0\r\n:16383\r\n"), "{reply}");
        assert!(!reply.contains("cpu"), "{reply}");
        node.expect(&[("HOTKEYS RESET", "+OK\r\n"), ("HOTKEYS GET", "$-1\r\n")]);
        assert!(!node.core.server.monitoring.inspects_all_commands);
    }

    #[test]
    fn hotkeys_counts_scripts_and_transactions_like_redis() {
        let mut node = Node::standalone();
        node.run("HOTKEYS START METRICS 1 NET");
        node.run_binary(&[b"EVAL", b"return redis.call('SET', 'inner', 1)", b"1", b"outer"]);
        for command in ["MULTI", "SET queued 1", "EXEC"] {
            node.run(command);
        }
        let reply = node.run("HOTKEYS GET");
        assert!(reply.contains("outer") && reply.contains("queued") && !reply.contains("inner"), "{reply}");
    }

    #[test]
    fn hotkeys_session_stops_after_its_duration() {
        let mut node = Node::standalone();
        node.expect(&[("HOTKEYS START METRICS 1 CPU DURATION 2", "+OK\r\n")]);
        node.advance_ms(5_000);
        let reply = node.run("HOTKEYS GET");
        assert!(reply.contains("tracking-active\r\n:0\r\n"), "{reply}");
        assert!(reply.contains("collection-duration-ms\r\n:2000\r\n"), "{reply}");
        node.expect(&[("HOTKEYS STOP", "$-1\r\n"), ("HOTKEYS START METRICS 1 CPU", "+OK\r\n")]);
    }
}
