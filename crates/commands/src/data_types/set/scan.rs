//! SSCAN.

use pycluster_protocol::{Flags, Group};

use super::edit::read_set;
use super::{READ_KEY, reply_member};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::scan_cursor::CollectionCursor;
use crate::shared::scan_options::{ScanOptions, ScanTarget};

/// SSCAN key cursor [MATCH pattern] [COUNT count]
fn sscan(call: &mut Call<'_>) -> CommandResult {
    let cursor = CollectionCursor::parse(call)?;
    let key = call.key(1);
    let Some(set) = read_set(&mut call.keys, &key)? else {
        call.reply.array(2);
        call.reply.bulk(b"0");
        call.reply.array(0);
        return Ok(());
    };
    let options = ScanOptions::parse(call.args, 3, ScanTarget::Set)?;
    let mut found = Vec::new();
    let mut digits = itoa::Buffer::new();
    let next = cursor.scan(set.len(), options.count, |position, count| {
        set.scan(position, count, |member| {
            if options.matches(member.text(&mut digits)) {
                found.push(member);
            }
        })
    })?;
    call.reply.array(2);
    call.reply.bulk(digits.format(next).as_bytes());
    call.reply.array(found.len());
    found.into_iter().for_each(|member| reply_member(call.reply, member));
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("sscan", -3, Group::Set, sscan)
    .flags(Flags::READONLY)
    .keys(READ_KEY)
    .tips(&["nondeterministic_output"])
    .usage("key cursor [MATCH pattern] [COUNT count]")
    .with_docs("2.8.0", "Return the next batch of set members and a cursor to continue from.")];
