//! INFO.

use pycluster_protocol::{Category, Group};
use pycluster_server::server::observe::info::{self as sections, InfoContext};

use super::LOADING_STALE_FLAGS;
use crate::Command;
use crate::call::{Call, CommandResult};

/// INFO [section ...]
fn info(call: &mut Call<'_>) -> CommandResult {
    let names: Vec<String> =
        call.args.iter_from(1).map(|name| String::from_utf8_lossy(name).into_owned()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // A replica compiles its libraries on demand, and the number of functions depends on that.
    let scripting = &mut call.server.scripting;
    if !call.session.is_script && !scripting.scripts.is_busy() {
        scripting.functions.sync_with(&scripting.libraries);
    }
    let subject =
        InfoContext { keyspace: call.keys.keyspace, server: call.server, session: Some(call.session) };
    let text = sections::format_info(&subject, &names);
    call.reply.verbatim(&text);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("info", -1, Group::Server, info)
    .flags(LOADING_STALE_FLAGS)
    .with_categories(Category::DANGEROUS)
    .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
    .usage("[section [section ...]]")
    .with_docs("1.0.0", "Return server status and statistics, by section.")];

#[cfg(test)]
mod tests {
    use pycluster_resp::Protocol;

    use crate::testing::Node;

    #[test]
    fn info_sections_have_a_fixed_order() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SET k 1", "+OK\r\n"),
            (
                "INFO keyspace CLUSTER nosuch",
                &bulk(
                    "# Cluster\r\ncluster_enabled:0\r\n\r\n\
                 # Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0,keys_with_volatile_items=0\r\n",
                ),
            ),
            ("INFO nosuch", "$0\r\n\r\n"),
        ]);
        let sections = |text: String| text.matches("# ").count();
        assert_eq!(sections(node.run("INFO")), 11);
        assert_eq!(sections(node.run("INFO default commandstats")), 12);
        assert_eq!(sections(node.run("INFO everything")), 14);
        node.protocol = Protocol::Resp3;
        node.expect(&[("INFO cluster", "=34\r\ntxt:# Cluster\r\ncluster_enabled:0\r\n\r\n")]);
    }

    #[test]
    fn info_counts_calls_errors_and_latencies() {
        let mut node = Node::standalone();
        node.expect(&[
            ("GET k", "$-1\r\n"),
            ("GET", "-ERR wrong number of arguments for 'get' command\r\n"),
            ("INCRBY k x", "-ERR value is not an integer or out of range\r\n"),
        ]);
        let text = node.run("INFO commandstats errorstats latencystats stats");
        for part in [
            "cmdstat_get:calls=1,usec=",
            "cmdstat_incrby:calls=1,usec=",
            ",rejected_calls=1,failed_calls=0\r\n",
            ",rejected_calls=0,failed_calls=1\r\n",
            "errorstat_ERR:count=2\r\n",
            "latency_percentiles_usec_get:p50=",
            "keyspace_misses:1\r\n",
            "total_error_replies:2\r\n",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
        assert!(!text.contains("cmdstat_set"));
    }

    #[test]
    fn errorstats_sanitizes_and_limits_script_error_codes() {
        let mut node = Node::standalone();
        let mut fail = |text: &[u8]| {
            node.run_binary(&[b"EVAL", b"return redis.error_reply(ARGV[1])", b"0", text]);
        };
        for text in
            [&b"\xFF\xFE x"[..], b"a:b# x", b"two\nlines x", &[b'x'; 40], &[&[b'x'; 31][..], b" y"].concat()]
        {
            fail(text);
        }
        let info = |node: &mut Node| node.run_binary(&[b"INFO", b"errorstats"]);
        let found = info(&mut node);
        let expected = b"errorstat_ERR:count=2\r\nerrorstat_a_b_:count=1\r\nerrorstat_two:count=1\r\n\
                      errorstat_\xFF\xFE:count=1\r\n";
        assert!(found.ends_with(&[&expected[..], b"\r\n"].concat()), "{}", found.escape_ascii());
        for number in 0..200 {
            let text = format!("E{number} x");
            node.run_binary(&[b"EVAL", b"return redis.error_reply(ARGV[1])", b"0", text.as_bytes()]);
        }
        let found = String::from_utf8_lossy(&info(&mut node)).into_owned();
        assert_eq!(found.matches("errorstat_").count(), 129);
        assert!(found.contains("errorstat_ERRORSTATS_OVERFLOW:count=76\r\n"), "{found}");
    }

    #[test]
    fn arity_error_counts_as_a_rejected_call_of_the_subcommand() {
        let mut node = Node::standalone();
        node.run("CONFIG GET");
        node.run("CONFIG NOSUCH");
        node.run("CONFIG");
        let text = node.run("INFO commandstats errorstats");
        let line = |name: &str| text.lines().find(|line| line.starts_with(name)).map(str::to_owned);
        assert!(line("cmdstat_config|get:calls=0,").unwrap().ends_with(",rejected_calls=1,failed_calls=0"));
        assert!(line("cmdstat_config:calls=0,").unwrap().ends_with(",rejected_calls=1,failed_calls=0"));
        assert_eq!(line("errorstat_ERR").as_deref(), Some("errorstat_ERR:count=3"));
    }

    #[test]
    fn debug_section_is_returned_only_when_named() {
        let mut node = Node::standalone();
        assert!(!node.run("INFO everything").contains("eventloop_duration_cron_sum"));
        assert!(node.run("INFO debug").contains("eventloop_cmd_per_cycle_max:0\r\n"));
        assert!(node.run("INFO server").contains("redis_git_sha1:00000000\r\n"));
    }

    fn bulk(text: &str) -> String {
        format!("${}\r\n{text}\r\n", text.len())
    }
}
