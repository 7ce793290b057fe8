//! Tests of `replication::tap` on a running node.

use pycluster_commands::registry;
use pycluster_protocol::{Flags, first_key_position};
use pycluster_resp::frames::bulk_strings;
use pycluster_resp::slot::{SlotIndex, key_slot};
use pycluster_server::replication::{Stream, Tap};

fn stream_with(slots: impl IntoIterator<Item = SlotIndex>) -> Stream {
    let mut stream = Stream::default();
    let mut tap = Tap::new(registry());
    tap.slots = slots.into_iter().collect();
    stream.open_tap(tap);
    stream
}

fn add(stream: &mut Stream, line: &str) {
    stream.begin_command();
    stream.add(0, line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
    stream.end_command();
}

fn take_captured_text(stream: &mut Stream) -> String {
    let chunks = stream.tap_mut().map(Tap::take).unwrap_or_default();
    let bytes = chunks.iter().map(AsRef::as_ref).collect::<Vec<_>>().concat();
    bulk_strings(&bytes).map(|arg| String::from_utf8_lossy(arg).into_owned()).collect::<Vec<_>>().join(" ")
}

#[test]
fn stream_tap_captures_every_command_with_a_key_in_its_slots() {
    let mut stream = stream_with([key_slot(b"a")]);
    for line in ["SET b 1", "SET a 1", "XGROUP CREATE b g 0", "XGROUP CREATE a g 0", "BITOP NOT b b", "PING"]
    {
        add(&mut stream, line);
    }
    assert_eq!(take_captured_text(&mut stream), "SET a 1 XGROUP CREATE a g 0");
    for line in ["BITOP NOT a a", "MSETEX 1 b v PXAT 1", "MSETEX 1 a v PXAT 1", "FUNCTION LOAD x"] {
        add(&mut stream, line);
    }
    assert_eq!(take_captured_text(&mut stream), "BITOP NOT a a MSETEX 1 a v PXAT 1");
    assert!(!stream.tap_mut().unwrap().is_flushed);
    add(&mut stream, "FLUSHALL");
    assert!(stream.tap_mut().unwrap().is_flushed);
}

#[test]
fn tap_does_not_alter_the_stream() {
    let (mut plain, mut tapped) = (Stream::default(), stream_with(SlotIndex::all()));
    for stream in [&mut plain, &mut tapped] {
        for line in ["SET a 1", "DEL a"] {
            add(stream, line);
        }
    }
    let bytes = |stream: &Stream| stream.log.chunks_from(0).collect::<Vec<_>>().concat();
    assert_eq!(bytes(&plain), bytes(&tapped));
    assert_eq!(take_captured_text(&mut tapped), "SET a 1 DEL a");
}

#[test]
fn every_keyed_write_command_has_a_fixed_first_key_index() {
    let writes = registry().all().filter(|spec| spec.flags.contains(Flags::WRITE));
    let without_index =
        writes.filter(|spec| !spec.key_specs.is_empty() && first_key_position(spec).is_none());
    // XREADGROUP is replicated as other commands.
    assert_eq!(without_index.map(|spec| spec.name).collect::<Vec<_>>(), ["xreadgroup"]);
}
