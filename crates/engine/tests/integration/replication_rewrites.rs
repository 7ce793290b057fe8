//! Checks how commands are rewritten for replication. Unless noted, the result matches what Valkey 9.1 sends
//! to its replicas.

use crate::replication::peer::Peer;

const START_MS: i64 = 1_700_000_000_000;

/// Runs each command and asserts what it replicates. `@100` stands for the timestamp 100 ms after the start.
fn expect_replicated(cases: &[(&str, &str)]) {
    let mut node = Peer::new(START_MS, 1).into_primary();
    node.run(&split_args("SET first 1"));
    node.take_replicated();
    for (command, replicated) in cases {
        if let Some(milliseconds) = command.strip_prefix("wait ") {
            node.advance_ms(milliseconds.parse().expect("milliseconds"));
            continue;
        }
        node.run(&split_args(command));
        let actual = node.take_replicated_commands().join("; ");
        let expected: Vec<String> = replicated.split(' ').map(expand_timestamp).collect();
        assert_eq!(actual, expected.join(" "), "{command}");
    }
}

fn split_args(line: &str) -> Vec<Vec<u8>> {
    line.split(' ').map(|token| if token == "''" { Vec::new() } else { token.as_bytes().to_vec() }).collect()
}

/// Expands `@100` to a timestamp, keeping any suffix after the digits.
fn expand_timestamp(token: &str) -> String {
    let Some(rest) = token.strip_prefix('@') else { return token.to_owned() };
    let end = rest.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(rest.len());
    let (number, suffix) = rest.split_at(end);
    format!("{}{suffix}", START_MS + number.parse::<i64>().expect("milliseconds"))
}

#[test]
fn relative_expiry_times_are_replicated_as_absolute_timestamps() {
    expect_replicated(&[
        ("SET k v EX 100", "SET k v PXAT @100000"),
        ("SET k v EXAT 99999999999", "SET k v PXAT 99999999999000"),
        ("SET k v PX 100 NX", ""),
        ("SET k v PXAT 1", "UNLINK k"),
        ("SET k v PXAT 1", ""),
        ("SET k v GET", "SET k v"),
        ("SET k v GET EX 5", "SET k v PXAT @5000"),
        ("SET k v XX KEEPTTL", "SET k v XX KEEPTTL"),
        ("SET k2 v NX", "SET k2 v NX"),
        // An option that needs no rewriting keeps its original case.
        ("SET k v pxat 99999999999000", "SET k v pxat 99999999999000"),
        ("HSETEX h pxat 99999999999000 FIELDS 1 f v", "HSETEX h pxat 99999999999000 FIELDS 1 f v"),
        ("SETEX k 10 v", "SET k v PXAT @10000"),
        ("PSETEX k 1000 v", "SET k v PXAT @1000"),
        ("GETSET k w", "SET k w"),
        ("GETEX k EX 10", "PEXPIREAT k @10000"),
        ("GETEX k", ""),
        ("GETEX k PERSIST", "PERSIST k"),
        ("GETEX k PXAT 1", "UNLINK k"),
        ("SET k v", "SET k v"),
        ("GETDEL k", "DEL k"),
        ("DELIFEQ k2 v", "DEL k2"),
        ("GETORLOCK g mine 100", "SET g mine PXAT @100"),
        ("GETORLOCK g other 100", ""),
        ("SET c v IFNE w", "SET c v"),
        ("SET c w IFDNE 0000000000000000 KEEPTTL", "SET c w KEEPTTL"),
        ("SET c x IFEQ w", "SET c x"),
        ("DELEX c IFEQ w", ""),
        ("DELEX c IFNE w", "DEL c"),
        ("INCREX c", "SET c 1 KEEPTTL"),
        ("INCREX c UBOUND 1", ""),
        ("INCREX c EX 100", "SET c 2 PXAT @100000"),
        ("INCREX c BYFLOAT 1.5 PERSIST", "SET c 3.5"),
        ("MSETEX 2 x 1 y 2 EX 10", "MULTI; MSET x 1 y 2; PEXPIREAT x @10000; PEXPIREAT y @10000; EXEC"),
        ("MSETEX 2 x 1 y 2", "MSET x 1 y 2"),
        ("MSETEX 1 x 1 XX KEEPTTL", "SET x 1 KEEPTTL"),
        ("EXPIRE x 100", "PEXPIREAT x @100000"),
        ("EXPIRE x 100 NX", ""),
        ("EXPIREAT x 99999999999", "PEXPIREAT x 99999999999000"),
        ("EXPIRE x -1", "UNLINK x"),
        ("MSETEX 1 x 1 PXAT 1", "MULTI; MSET x 1; PEXPIREAT x 1; EXEC"),
    ]);
}

#[test]
fn floating_point_results_are_replicated_by_value() {
    expect_replicated(&[
        ("INCRBYFLOAT f 1.5", "SET f 1.5 KEEPTTL"),
        ("INCR i", "INCR i"),
        ("HSET h a 1 b 2", "HSET h a 1 b 2"),
        ("HINCRBY h a 1", "HINCRBY h a 1"),
        ("HINCRBYFLOAT h a 1.5", "HSET h a 3.5"),
        ("HEXPIRE h 100 FIELDS 1 a", "HPEXPIREAT h @100000 FIELDS 1 a"),
        ("HINCRBYFLOAT h a 1.5", "HSETEX h PXAT @100000 FIELDS 1 a 5"),
        ("GEOADD g CH 13.361389 38.115556 Palermo", "ZADD g CH 3479099956230698 Palermo"),
    ]);
}

#[test]
fn blocking_commands_are_replicated_as_their_non_blocking_forms() {
    expect_replicated(&[
        ("RPUSH l a b c d e f g h", "RPUSH l a b c d e f g h"),
        ("LMPOP 2 nosuch l LEFT COUNT 2", "LPOP l 2"),
        ("BLPOP nosuch l 0", "LPOP l"),
        ("BRPOP l 0", "RPOP l"),
        ("BLMOVE l m LEFT RIGHT 0", "LMOVE l m LEFT RIGHT"),
        ("BRPOPLPUSH l m 0", "RPOPLPUSH l m"),
        ("BLMPOP 0 2 nosuch m LEFT COUNT 10", "LPOP m 2"),
        ("BLPOP nosuch 0.01", ""),
        ("ZADD z 1 a 2 b 3 c 4 d", "ZADD z 1 a 2 b 3 c 4 d"),
        ("BZPOPMIN z 0", "ZPOPMIN z"),
        ("BZPOPMAX z 0", "ZPOPMAX z"),
        ("ZMPOP 2 nosuch z MIN COUNT 1", "ZPOPMIN z 1"),
        ("BZMPOP 0 1 z MAX COUNT 5", "ZPOPMAX z 1"),
    ]);
}

#[test]
fn stream_deletions_are_replicated_as_portable_commands() {
    expect_replicated(&[
        ("XADD s 1-0 a b", "XADD s 1-0 a b"),
        ("XADD s 2-0 a b", "XADD s 2-0 a b"),
        ("XGROUP CREATE s g 0", "XGROUP CREATE s g 0"),
        ("XGROUP CREATE s h 5", "XGROUP CREATE s h 5"),
        (
            "XCLAIM s g c 0 1-0 2-0 FORCE JUSTID",
            "XCLAIM s g c 0 1-0 2-0 TIME @0 RETRYCOUNT 1 FORCE JUSTID LASTID 0-0",
        ),
        ("XDELEX s ACKED IDS 1 1-0", ""),
        ("XACKDEL s g IDS 2 1-0 1-0", "MULTI; XACK s g 1-0; XDEL s 1-0; EXEC"),
        ("XDELEX s DELREF IDS 1 2-0", "MULTI; XACK s g 2-0; XDEL s 2-0; EXEC"),
        ("XDELEX s IDS 1 2-0", ""),
        (
            "XADD s IDMP me 1 NOMKSTREAM * a b",
            "MULTI; XADD s NOMKSTREAM @0-0 a b; XIDMPRECORD s me 1 @0-0; EXEC",
        ),
        ("XADD s IDMP me 1 * a b", ""),
        ("XCFGSET s IDMP-MAXSIZE 5", "XCFGSET s IDMP-MAXSIZE 5"),
    ]);
}

#[test]
fn group_aware_stream_trimming_is_replicated_as_portable_commands() {
    expect_replicated(&[
        ("XADD s KEEPREF 1-0 a b", "XADD s 1-0 a b"),
        ("XADD s 2-0 a b", "XADD s 2-0 a b"),
        ("XADD s 3-0 a b", "XADD s 3-0 a b"),
        ("XADD s 4-0 a b", "XADD s 4-0 a b"),
        ("XGROUP CREATE s g 4", "XGROUP CREATE s g 4"),
        (
            "XCLAIM s g c 0 2-0 3-0 FORCE JUSTID",
            "XCLAIM s g c 0 2-0 3-0 TIME @0 RETRYCOUNT 1 FORCE JUSTID LASTID 4-0",
        ),
        // 1-0 precedes the entries that the group still needs, and 4-0 follows them.
        (
            "XTRIM s MAXLEN 1 ACKED",
            "MULTI; XTRIM s MINID = 2-0; XDEL s 4-0; XSETID s 4-0 ENTRIESADDED 4 MAXDELETEDID 0-0; EXEC",
        ),
        ("XTRIM s MAXLEN 1 ACKED", ""),
        ("XTRIM s MAXLEN 1 DELREF", "MULTI; XTRIM s MAXLEN = 1; XACK s g 2-0; EXEC"),
        ("XADD s MAXLEN 1 DELREF 5-0 a b", "MULTI; XADD s MAXLEN = 1 5-0 a b; XACK s g 3-0; EXEC"),
        ("XADD s MAXLEN 0 ACKED 6-0 a b", "XADD s MINID = 5-0 6-0 a b"),
        ("XTRIM s MAXLEN 1 KEEPREF", "XTRIM s MAXLEN = 1"),
    ]);
}

#[test]
fn redis_8_only_operations_are_replicated_by_their_result() {
    expect_replicated(&[
        ("SET a ab", "SET a ab"),
        ("SET b b", "SET b b"),
        ("BITOP AND d a b", "BITOP AND d a b"),
        ("BITOP ONE d a", "SET d ab"),
        ("BITOP DIFF d missing other", "DEL d"),
        ("BITOP DIFF d missing other", ""),
        ("ZADD z 7 m", "ZADD z 7 m"),
        ("ZUNIONSTORE u 1 z AGGREGATE MAX", "ZUNIONSTORE u 1 z AGGREGATE MAX"),
        ("ZUNIONSTORE u 2 z z WEIGHTS 1 0.5 AGGREGATE COUNT", "MULTI; DEL u; ZADD u 1.5 m; EXEC"),
        ("ZINTERSTORE u 2 z missing AGGREGATE COUNT", "DEL u"),
    ]);
}

#[test]
fn nondeterministic_commands_are_replicated_by_their_effects() {
    expect_replicated(&[
        ("SADD s a", "SADD s a"),
        ("SPOP s", "SREM s a"),
        ("SADD s a b", "SADD s a b"),
        ("SPOP s 10", "UNLINK s"),
        ("SPOP s 10", ""),
        ("RPUSH l 3 1 2", "RPUSH l 3 1 2"),
        ("SORT l STORE d", "SORT l STORE d"),
        // Valkey replicates this verbatim, although elements with equal weights may sort differently on the
        // replica.
        ("SORT l BY w_* ALPHA STORE d", "MULTI; DEL d; RPUSH d 3 1 2; EXEC"),
    ]);
}

#[test]
fn hash_field_expiry_replicates_absolute_times_and_only_changed_fields() {
    expect_replicated(&[
        ("HSET h a 1 b 2 c 3 d 4", "HSET h a 1 b 2 c 3 d 4"),
        ("HSETNX h e 5", "HSETNX h e 5"),
        ("HDEL h e zz", "HDEL h e zz"),
        ("HPEXPIRE h 100000 FIELDS 1 a", "HPEXPIREAT h @100000 FIELDS 1 a"),
        // Valkey replicates all fields and the condition.
        ("HEXPIRE h 100 NX FIELDS 2 a b", "HPEXPIREAT h @100000 FIELDS 1 b"),
        ("HEXPIRE h 0 FIELDS 2 a b", "HDEL h a b"),
        ("HEXPIRE h 100 FIELDS 1 c", "HPEXPIREAT h @100000 FIELDS 1 c"),
        ("HPERSIST h FIELDS 2 c d", "HPERSIST h FIELDS 1 c"),
        ("HPERSIST h FIELDS 1 c", ""),
        ("HGETEX h EX 100 FIELDS 2 c zz", "HPEXPIREAT h @100000 FIELDS 1 c"),
        ("HGETEX h FIELDS 1 c", ""),
        ("HGETEX h PERSIST FIELDS 1 c", "HPERSIST h FIELDS 1 c"),
        ("HGETEX h EXAT 1 FIELDS 1 c", "HDEL h c"),
        ("HSETEX h EX 100 FIELDS 2 x 1 y 2", "HSETEX h PXAT @100000 FIELDS 2 x 1 y 2"),
        ("HSETEX h FXX EX 100 FIELDS 2 x 1 y 2", "HSETEX h PXAT @100000 FIELDS 2 x 1 y 2"),
        ("HSETEX h PXAT 1 FIELDS 2 x 1 q 2", "HDEL h x"),
        // Valkey replicates HGETDEL, which older servers do not know.
        ("HGETDEL h FIELDS 2 y zz", "HDEL h y"),
        ("HSETEX h PX 20 FIELDS 4 i 1 j 2 k 3 l 4", "HSETEX h PXAT @20 FIELDS 4 i 1 j 2 k 3 l 4"),
        ("wait 20", ""),
        ("HINCRBY h i 1", "HSET h i 1"),
        ("HSETNX h l 4", "HSET h l 4"),
        // Valkey sends HDEL first, which may empty the hash and lose the key's own expiry.
        (
            "HSETEX h KEEPTTL FIELDS 1 j 2",
            "MULTI; HSETEX h KEEPTTL FIELDS 1 j 2; HPERSIST h FIELDS 1 j; EXEC",
        ),
        ("HSETEX h FNX FIELDS 1 k 5", "HSETEX h FIELDS 1 k 5"),
        ("HDEL h k", "HDEL h k"),
        ("HSETEX h PX 20 FIELDS 2 m 1 n 2", "HSETEX h PXAT @40 FIELDS 2 m 1 n 2"),
        ("HSET h o 1", "HSET h o 1"),
        ("wait 20", ""),
        ("HDEL h n o", "HDEL h o"),
        ("HPEXPIRE h 10 FIELDS 1 n", ""),
    ]);
}

#[test]
fn stream_entries_are_replicated_with_explicit_ids_and_exact_trimming() {
    expect_replicated(&[
        ("XADD s * a 1", "XADD s @0-0 a 1"),
        ("XADD s * a 1", "XADD s @0-1 a 1"),
        ("XADD t 1-1 a 1", "XADD t 1-1 a 1"),
        ("XADD t 1-* a 2", "XADD t 1-2 a 2"),
        ("XADD t MAXLEN 2 * a 1", "XADD t MAXLEN 2 @0-0 a 1"),
        ("XADD t MAXLEN ~ 1 9999999999999-0 a 1", "XADD t MAXLEN = 3 9999999999999-0 a 1"),
        (
            "XADD t NOMKSTREAM MINID ~ 3 9999999999999-1 a 1",
            "XADD t NOMKSTREAM MINID = 1-2 9999999999999-1 a 1",
        ),
        // Valkey keeps LIMIT, but only Valkey replicas accept LIMIT together with an exact bound.
        ("XADD t MAXLEN ~ 1 LIMIT 10 9999999999999-2 a 1", "XADD t MAXLEN = 5 9999999999999-2 a 1"),
        ("XTRIM t MAXLEN 1", "XTRIM t MAXLEN 1"),
        ("XTRIM t MAXLEN ~ 0", "XTRIM t MAXLEN = 0"),
    ]);
}

#[test]
fn stream_deliveries_are_replicated_with_their_timestamps() {
    expect_replicated(&[
        ("XADD s 1-0 a 1", "XADD s 1-0 a 1"),
        ("XADD s 2-0 a 1", "XADD s 2-0 a 1"),
        ("XGROUP CREATE s g 0", "XGROUP CREATE s g 0"),
        (
            "XREADGROUP GROUP g c COUNT 1 STREAMS s >",
            "MULTI; XCLAIM s g c 0 1-0 TIME @0 RETRYCOUNT 1 FORCE JUSTID LASTID 1-0; XGROUP SETID s g 1-0 ENTRIESREAD 1; \
             EXEC",
        ),
        (
            "XREADGROUP GROUP g d NOACK STREAMS s >",
            "MULTI; XGROUP CREATECONSUMER s g d; XGROUP SETID s g 2-0 ENTRIESREAD 2; EXEC",
        ),
        // Valkey replicates none of these, so its replicas have different consumers and delivery counts.
        ("XREADGROUP GROUP g e STREAMS s >", "XGROUP CREATECONSUMER s g e"),
        (
            "XREADGROUP GROUP g c STREAMS s 0",
            "XCLAIM s g c 0 1-0 TIME @0 RETRYCOUNT 2 FORCE JUSTID LASTID 2-0",
        ),
        ("XCLAIM s g cc 0 1-0 2-0", "XCLAIM s g cc 0 1-0 TIME @0 RETRYCOUNT 3 FORCE JUSTID LASTID 2-0"),
        (
            "XCLAIM s g cc 0 1-0 TIME 5 RETRYCOUNT 9",
            "XCLAIM s g cc 0 1-0 TIME 5 RETRYCOUNT 9 FORCE JUSTID LASTID 2-0",
        ),
        ("XCLAIM s g cc 0 77-0 FORCE", ""),
        (
            "XCLAIM s g cc 1000 1-0 LASTID 3-0 TIME 7",
            "XCLAIM s g cc 0 1-0 TIME 7 RETRYCOUNT 10 FORCE JUSTID LASTID 3-0",
        ),
        ("XADD s 4-0 a 1", "XADD s 4-0 a 1"),
        // Valkey replicates each entry separately.
        (
            "XCLAIM s g cc 0 2-0 4-0 FORCE",
            "XCLAIM s g cc 0 2-0 4-0 TIME @0 RETRYCOUNT 2 FORCE JUSTID LASTID 3-0",
        ),
        ("XDEL s 4-0", "XDEL s 4-0"),
        ("wait 10", ""),
        // Valkey replicates deleted entries as XCLAIM for the consumer that owned them.
        (
            "XAUTOCLAIM s g a 0 0 JUSTID",
            "MULTI; XCLAIM s g a 0 1-0 TIME @10 RETRYCOUNT 10 FORCE JUSTID LASTID 3-0; XCLAIM s g a 0 2-0 TIME @10 \
             RETRYCOUNT 2 FORCE JUSTID LASTID 3-0; XACK s g 4-0; EXEC",
        ),
        ("XAUTOCLAIM s g a 1000000 0", ""),
        ("XACK s g 1-0", "XACK s g 1-0"),
    ]);
}
