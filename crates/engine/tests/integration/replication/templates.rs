//! Templates for valid commands that are rewritten for replication. Their arguments often overlap, so the
//! commands interact.

use crate::fuzz::commands::{Choices, Command};

/// Placeholders such as `KEY` are replaced with one of several values. See [`generate_command`].
const TEMPLATES: &[&str] = &[
    "SET str V EX TIME",
    "SET str V PX MS KEEPTTL",
    "SET str V PX MS GET",
    "SET str V PX MS XX",
    "SET str V KEEPTTL",
    "SET str V PXAT DEADLINE",
    "SETEX str TIME V",
    "PSETEX str MS V",
    "GETSET str V",
    "GETEX str PX MS",
    "GETEX str PXAT DEADLINE",
    "GETEX str PERSIST",
    "GETDEL str",
    "GETORLOCK str V MS",
    "DELIFEQ str 1",
    "DELEX str IFNE 1",
    "INCREX str PX MS",
    "INCREX str BYFLOAT 0.5 PERSIST",
    "SET str V IFNE 1 KEEPTTL",
    "INCRBYFLOAT str 1.25",
    "MSETEX 2 str V other V PX MS",
    "MSETEX 2 str V other V PXAT DEADLINE NX",
    "EXPIRE KEY TIME NX",
    "PEXPIRE KEY MS",
    "PEXPIREAT KEY DEADLINE",
    "PERSIST KEY",
    "TOUCH KEY KEY",
    "COPY KEY KEY REPLACE",
    "RENAME KEY KEY",
    "SORT KEY BY w_* ALPHA STORE dest",
    "SORT KEY BY hash->M GET # GET hash->M ALPHA STORE dest",
    "SORT KEY ALPHA LIMIT 0 2 STORE dest",
    "LPUSH list M M M",
    "LMPOP 2 dest list LEFT COUNT N",
    "BLPOP dest list 0",
    "BRPOP list 0",
    "BLMOVE list dest LEFT RIGHT 0",
    "BRPOPLPUSH list dest 0",
    "BLMPOP 0 2 list dest RIGHT COUNT N",
    "SADD set M M M M V V",
    "SPOP set",
    "SPOP set N",
    "ZADD zset N M N M N M",
    "ZMPOP 1 zset MAX COUNT N",
    "BZPOPMIN zset 0",
    "BZMPOP 0 1 zset MIN COUNT N",
    "GEOADD zset CH 13.36 38.11 M",
    "HSET hash M V M V",
    "HSETNX hash M V",
    "HDEL hash M M",
    "HINCRBY hash M N",
    "HINCRBYFLOAT hash M 0.5",
    "HEXPIRE hash TIME FIELDS 2 M M",
    "HPEXPIRE hash MS NX FIELDS 2 M M",
    "HPEXPIREAT hash DEADLINE FIELDS 1 M",
    "HPERSIST hash FIELDS 2 M M",
    "HSETEX hash PX MS FIELDS 2 M V M V",
    "HSETEX hash KEEPTTL FIELDS 2 M V M V",
    "HSETEX hash FNX PX MS FIELDS 1 M V",
    "HSETEX hash FXX PXAT DEADLINE FIELDS 1 M V",
    "HGETEX hash PX MS FIELDS 2 M M",
    "HGETEX hash PXAT DEADLINE FIELDS 1 M",
    "HGETEX hash PERSIST FIELDS 2 M M",
    "HGETDEL hash FIELDS 2 M M",
    "XADD stream * f V",
    "XADD stream * f V",
    "XADD stream N-* f V",
    "XADD stream MAXLEN ~ N * f V",
    "XADD stream NOMKSTREAM MINID ~ ID * f V",
    "XADD stream MAXLEN N * f V",
    "XADD stream MAXLEN N DELREF * f V",
    "XADD stream ACKED MAXLEN ~ N * f V",
    "XADD stream IDMP M N * f V",
    "XADD stream IDMPAUTO M MAXLEN N ACKED * f V",
    "XCFGSET stream IDMP-MAXSIZE 3",
    "XTRIM stream MAXLEN N ACKED",
    "XTRIM stream MINID ID DELREF",
    "XDELEX stream ACKED IDS 2 ID ID",
    "XACKDEL stream M DELREF IDS 2 ID ID",
    "XNACK stream M SILENT IDS 2 ID ID",
    "XNACK stream M FAIL IDS 1 ID RETRYCOUNT 3 FORCE",
    "XREADGROUP GROUP M M CLAIM 0 COUNT 3 STREAMS stream >",
    "XREADGROUP GROUP M M CLAIM MS STREAMS stream >",
    "XTRIM stream MAXLEN ~ N",
    "XDEL stream ID",
    "XGROUP CREATE stream M 0 MKSTREAM",
    "XGROUP CREATE stream M $",
    "XGROUP CREATECONSUMER stream M M",
    "XGROUP DELCONSUMER stream M M",
    "XGROUP SETID stream M ID",
    "XREADGROUP GROUP M M COUNT N STREAMS stream >",
    "XREADGROUP GROUP M M STREAMS stream >",
    "XREADGROUP GROUP M M NOACK STREAMS stream >",
    "XREADGROUP GROUP M M BLOCK 0 STREAMS stream >",
    "XREADGROUP GROUP M M STREAMS stream 0",
    "XCLAIM stream M M 0 ID ID FORCE",
    "XCLAIM stream M M MS ID ID",
    "XCLAIM stream M M 0 ID IDLE MS JUSTID LASTID ID",
    "XAUTOCLAIM stream M M 0 0 COUNT N",
    "XAUTOCLAIM stream M M 0 0 JUSTID",
    "XDELEX stream DELREF IDS 2 ID ID",
    "XDELEX stream ACKED IDS 1 ID",
    "XACKDEL stream M IDS 2 ID ID",
    "XACK stream M ID ID",
    "RESTORE KEY MS DUMPED REPLACE",
    "RESTORE KEY DEADLINE DUMPED REPLACE ABSTTL",
    "RESTORE other 0 DUMPED",
    "RESTORECHUNK dest 0 DUMPED",
    "RESTOREFROM KEY MS dest REPLACE",
    "RESTOREFROM KEY DEADLINE dest ABSTTL",
    "PFADD str M V",
    "PFCOUNT str",
    "MULTI",
    "EXEC",
    "EXEC",
    "SELECT 0",
    "SELECT 1",
    "MOVE KEY 1",
];

const KEYS: &[&[u8]] =
    &[b"str", b"other", b"dest", b"list", b"set", b"zset", b"hash", b"stream", b"w_x", b"w_y"];
/// Valkey's DUMP payload for the string `x`.
const DUMP_PAYLOAD: &[u8] = b"\x00\x01xP\x00\xed\xaaO\xce#\xba/$";
const MEMBERS: &[&[u8]] = &[b"x", b"y", b"z"];
const VALUES: &[&[u8]] = &[b"1", b"7", b"-3.5", b"text", b""];
const COUNT_ARGS: &[&[u8]] = &[b"1", b"2", b"3", b"5"];
const SECOND_ARGS: &[&[u8]] = &[b"-1", b"0", b"1", b"2", b"100"];
const MILLISECOND_ARGS: &[&[u8]] = &[b"0", b"1", b"30", b"800", b"2000", b"100000"];

/// Generates a command from a template, to be run at `now_ms`. Stream ids approximate those that XADD
/// assigns.
pub(crate) fn generate_command(choices: &mut Choices<'_>, now_ms: i64, start_ms: i64) -> Command {
    let template = TEMPLATES[choices.choose_below(TEMPLATES.len())];
    let mut word = |word: &str| match word {
        "KEY" => choices.choose(KEYS).to_vec(),
        "M" => choices.choose(MEMBERS).to_vec(),
        "V" => choices.choose(VALUES).to_vec(),
        "N" => choices.choose(COUNT_ARGS).to_vec(),
        "TIME" => choices.choose(SECOND_ARGS).to_vec(),
        "MS" => choices.choose(MILLISECOND_ARGS).to_vec(),
        "DEADLINE" => {
            let from_now = [-5_000, 0, 40, 3_000, 1_000_000][choices.choose_below(5)];
            (now_ms + from_now).to_string().into_bytes()
        }
        "DUMPED" => DUMP_PAYLOAD.to_vec(),
        "ID" => match choices.choose_below(4) {
            0 => b"0-1".to_vec(),
            1 => format!("{now_ms}-0").into_bytes(),
            _ => format!("{}-0", start_ms + choices.choose_below(64) as i64).into_bytes(),
        },
        _ => word.as_bytes().to_vec(),
    };
    template.split(' ').map(&mut word).collect()
}
