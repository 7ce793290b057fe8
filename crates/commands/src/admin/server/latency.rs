//! LATENCY: latency spikes by event, and latency histograms by command.

use pycluster_protocol::{CommandError, CommandSpec, Flags, Group};
use pycluster_resp::truncate_at_nul;
use pycluster_server::observe::latency_report;

use crate::call::{Call, CommandResult};
use crate::shared::help;
use crate::{Command, Handler, registry};

/// LATENCY LATEST
fn latest(call: &mut Call<'_>) -> CommandResult {
    let events = call.server.monitoring.latency.all();
    call.reply.array(events.len());
    for (event, series) in events {
        let Some(last) = series.samples().next_back() else { continue };
        call.reply.array(6);
        call.reply.bulk(event.name().as_bytes());
        for number in
            [last.unix_s, last.ms as i64, series.max_ms as i64, series.sum_ms as i64, series.count as i64]
        {
            call.reply.integer(number);
        }
    }
    Ok(())
}

/// LATENCY HISTORY event
fn history(call: &mut Call<'_>) -> CommandResult {
    let Some(series) = call.server.monitoring.latency.series(call.args.get(2)) else {
        call.reply.array(0);
        return Ok(());
    };
    call.reply.array(series.samples().len());
    for sample in series.samples() {
        call.reply.array(2);
        call.reply.integer(sample.unix_s);
        call.reply.integer(sample.ms as i64);
    }
    Ok(())
}

/// LATENCY RESET [event ...]
fn reset(call: &mut Call<'_>) -> CommandResult {
    let names: Vec<&[u8]> = call.args.iter_from(2).collect();
    let count = call.server.monitoring.latency.reset(&names);
    call.reply.integer(count as i64);
    Ok(())
}

/// LATENCY GRAPH event
fn graph(call: &mut Call<'_>) -> CommandResult {
    let name = call.args.get(2);
    let Some(series) = call.server.monitoring.latency.series(name) else {
        let text = [b"ERR No samples available for event '", truncate_at_nul(name), b"'"].concat();
        return Err(CommandError::new(text));
    };
    let text =
        latency_report::render_graph(&String::from_utf8_lossy(name), series, call.now.unix_ms() / 1_000);
    call.reply.verbatim(text.as_bytes());
    Ok(())
}

/// LATENCY DOCTOR
fn doctor(call: &mut Call<'_>) -> CommandResult {
    let text = latency_report::doctor_report(&call.server.monitoring.latency, &call.server.config);
    call.reply.verbatim(text.as_bytes());
    Ok(())
}

/// LATENCY HISTOGRAM [command ...]
fn histogram(call: &mut Call<'_>) -> CommandResult {
    let mut wanted: Vec<&'static CommandSpec> = Vec::new();
    for name in call.args.iter_from(2) {
        if let Some(entry) = registry().find_by_full_name(name) {
            wanted.push(entry.spec);
            wanted.extend(registry().subcommands(entry).iter().map(|entry| entry.spec));
        }
    }
    if call.args.len() == 2 {
        wanted.extend(registry().all());
    }
    let header = call.reply.begin_aggregate();
    let mut count = 0;
    for (spec, stats) in call.server.command_stats() {
        let Some(latency) = &stats.latency else { continue };
        if !wanted.iter().any(|wanted| std::ptr::eq(*wanted, spec)) {
            continue;
        }
        count += 1;
        call.reply.bulk(spec.name.as_bytes());
        call.reply.map(2);
        call.reply.bulk(b"calls");
        call.reply.integer(latency.calls() as i64);
        call.reply.bulk(b"histogram_usec");
        let buckets = latency.cumulative_buckets();
        call.reply.map(buckets.len());
        for (us, calls) in buckets {
            call.reply.integer(us as i64);
            call.reply.integer(calls as i64);
        }
    }
    call.reply.end_map(header, count);
    Ok(())
}

const ADMIN_FLAGS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE);
const TIPS: &[&str] = &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"];

const fn row(name: &'static str, arity: i32, handler: Handler) -> Command {
    Command::new(name, arity, Group::Server, handler).flags(ADMIN_FLAGS).tips(TIPS)
}

pub(super) const TABLE: &[Command] = &[Command::container(
    "latency",
    Group::Server,
    &[
        row("latency|doctor", 2, doctor).with_docs("2.8.13", "Analyze latency spikes and suggest fixes."),
        row("latency|graph", 3, graph)
            .usage("event")
            .with_docs("2.8.13", "Draw an ASCII graph of an event's latency samples."),
        help::row("latency|help", Group::Server, "2.8.13"),
        row("latency|histogram", -2, histogram)
            .usage("[command [command ...]]")
            .with_docs("7.0.0", "Return latency histograms for the given commands (all by default)."),
        row("latency|history", 3, history)
            .usage("event")
            .with_docs("2.8.13", "Return the latency samples of an event."),
        row("latency|latest", 2, latest)
            .with_docs("2.8.13", "Return the latest and maximum latency of each event."),
        row("latency|reset", -2, reset)
            .tips(&["request_policy:all_nodes", "response_policy:agg_sum"])
            .usage("[event [event ...]]")
            .with_docs("2.8.13", "Clear the samples of the given events (all by default)."),
    ],
)
.with_docs("2.8.13", "Inspect latency spikes and command latencies.")];

#[cfg(test)]
mod tests {
    use pycluster_server::observe::LatencyEvent;

    use crate::testing::Node;

    #[test]
    fn latency_reports_latest_maximum_and_history_of_an_event() {
        let mut node = Node::standalone();
        node.run("CONFIG SET latency-monitor-threshold 5");
        for us in [9_000, 7_000, 4_000] {
            node.core.server.now.unix_us += 1_000_000;
            node.core.server.record_latency(LatencyEvent::ExpireCycle, us);
        }
        node.expect(&[
            ("LATENCY LATEST", "*1\r\n*6\r\n$12\r\nexpire-cycle\r\n:1700000002\r\n:7\r\n:9\r\n:16\r\n:2\r\n"),
            ("LATENCY HISTORY expire-cycle", "*2\r\n*2\r\n:1700000001\r\n:9\r\n*2\r\n:1700000002\r\n:7\r\n"),
            ("LATENCY HISTORY junk", "*0\r\n"),
            ("LATENCY GRAPH junk", "-ERR No samples available for event 'junk'\r\n"),
            ("LATENCY RESET junk command", ":0\r\n"),
            ("LATENCY RESET", ":1\r\n"),
            ("LATENCY LATEST", "*0\r\n"),
        ]);
    }

    #[test]
    fn latency_histogram_returns_only_the_requested_commands() {
        let mut node = Node::standalone();
        node.expect(&[
            ("GET k", "$-1\r\n"),
            ("CLIENT ID", ":1\r\n"),
            ("LATENCY HISTOGRAM set nosuch", "*0\r\n"),
        ]);
        let shown = node.run("LATENCY HISTOGRAM get client");
        assert!(shown.starts_with("*4\r\n"), "{shown}");
        for part in [
            "$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:1\r\n$14\r\nhistogram_usec\r\n*2\r\n:",
            "$9\r\nclient|id\r\n",
        ] {
            assert!(shown.contains(part), "{shown}");
        }
        node.run("CONFIG SET latency-tracking no");
        node.run("CONFIG RESETSTAT");
        node.expect(&[("GET k", "$-1\r\n"), ("LATENCY HISTOGRAM", "*0\r\n")]);
    }
}
