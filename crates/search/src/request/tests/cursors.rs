//! Reading, ownership, expiry and limits of cursors.

use super::{render, shop};
use crate::{CursorRows, Cursors, Output, Protocol, Result};

fn rows(options: &str) -> CursorRows {
    match shop().output(&format!("AGGREGATE * LOAD 1 __key WITHCURSOR {options}"), Protocol::Resp2) {
        Ok(Output::Cursor(rows)) => rows,
        other => panic!("expected a cursor, got {other:?}"),
    }
}

fn open(cursors: &mut Cursors, options: &str, user: &[u8], now_ms: i64) -> Result<String> {
    cursors.open(rows(options), b"shop", user, 7, now_ms, None).map(|reply| render(&reply))
}

fn read(cursors: &mut Cursors, count: Option<usize>, now_ms: i64) -> Result<String> {
    cursors.read(b"shop", b"ann", 7, count, Protocol::Resp2, now_ms).map(|reply| render(&reply))
}

#[test]
fn cursor_returns_each_row_once_and_closes_after_the_last() {
    let cursors = &mut Cursors::default();
    assert_eq!(open(cursors, "COUNT 1", b"ann", 0).unwrap(), "[[:4 {__key=p:1}] :7]");
    assert_eq!(read(cursors, Some(2), 0).unwrap(), "[[:4 {__key=p:2} {__key=p:9}] :7]");
    assert_eq!(read(cursors, None, 0).unwrap(), "[[:4 {__key=p:10}] :0]");
    assert_eq!(read(cursors, None, 0).unwrap_err().to_string(), "Cursor not found, id: 7");
    assert!(open(cursors, "", b"ann", 0).unwrap().ends_with(" :0]"));
    assert!(cursors.is_empty() && cursors.memory_bytes() == 0);
}

#[test]
fn cursor_is_invisible_to_other_users_and_indexes() {
    let cursors = &mut Cursors::default();
    open(cursors, "COUNT 1", b"ann", 0).unwrap();
    for (index, user) in [(b"shop", b"bob"), (b"blog", b"ann")] {
        assert!(cursors.read(index, user, 7, None, Protocol::Resp2, 0).is_err());
        assert!(cursors.delete(index, user, 7).is_err());
    }
    cursors.delete(b"shop", b"ann", 7).unwrap();
    assert!(cursors.is_empty());
}

#[test]
fn cursor_expires_after_maxidle_without_a_read() {
    let cursors = &mut Cursors::default();
    open(cursors, "COUNT 1 MAXIDLE 100.0", b"ann", 0).unwrap();
    read(cursors, None, 99).unwrap();
    cursors.expire(198);
    assert!(!cursors.is_empty());
    assert!(read(cursors, None, 199).is_err());
    cursors.expire(199);
    assert!(cursors.is_empty() && cursors.memory_bytes() == 0);
}

#[test]
fn abandoned_cursors_block_only_their_owner_until_they_expire() {
    let cursors = &mut Cursors::default();
    for id in 7..7 + 128 {
        assert!(open(cursors, "COUNT 1 MAXIDLE 1e12", b"ann", 0).unwrap().ends_with(&format!(":{id}]")));
    }
    assert!(open(cursors, "COUNT 1", b"ann", 0).unwrap_err().to_string().contains("128 per user and index"));
    open(cursors, "COUNT 1", b"bob", 0).unwrap();
    open(cursors, "COUNT 1", b"ann", 300_000).unwrap();
}
