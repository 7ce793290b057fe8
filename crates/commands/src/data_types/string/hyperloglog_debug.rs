//! HyperLogLog debugging commands: PFDEBUG and PFSELFTEST.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};

use super::hyperloglog::{bytes_of, store};
use crate::Command;
use crate::algorithms::hyperloglog::{self as hll, Encoding};
use crate::call::{Call, CommandResult};

/// PFDEBUG GETREG | DECODE | ENCODING | TODENSE key
fn pfdebug(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(2);
    let Some(entry) = call.keys.read_for_write(&key) else {
        return Err(CommandError::from_static("ERR The specified key does not exist"));
    };
    let (bytes, form) = bytes_of(&entry)?;
    let bytes = bytes.to_vec();
    // As with PFCOUNT, the value becomes raw.
    call.keys.database_mut().edit_bytes(&key, 0, |_| ());
    match call.args.get(1).to_ascii_lowercase().as_slice() {
        b"encoding" => call.reply.simple(if form == Encoding::Dense { "dense" } else { "sparse" }),
        b"decode" if form == Encoding::Dense => {
            return Err(CommandError::from_static("ERR HLL encoding is not sparse"));
        }
        b"decode" => call.reply.bulk(hll::format_runs(&bytes).as_bytes()),
        b"getreg" => {
            let registers = hll::unpack_registers(&bytes)?;
            make_dense(call)?;
            call.reply.array(registers.len());
            registers.iter().for_each(|value| call.reply.integer((*value).into()));
        }
        b"todense" => {
            let changed = make_dense(call)?;
            call.reply.integer(changed.into());
        }
        _ => {
            let name = call.args.get(1);
            return Err(CommandError::new([b"ERR Unknown PFDEBUG subcommand '", name, b"'"].concat()));
        }
    }
    Ok(())
}

/// Converts the HyperLogLog in argument 2 to the dense encoding. Returns false if it is already dense.
fn make_dense(call: &mut Call<'_>) -> Result<bool, CommandError> {
    let key = call.key(2);
    let Some(entry) = call.keys.read_for_write(&key) else { return Ok(false) };
    let (bytes, Encoding::Sparse) = bytes_of(&entry)? else { return Ok(false) };
    let mut bytes = bytes.to_vec();
    hll::make_dense(&mut bytes)?;
    store(call, &key, &bytes);
    call.record_change_without_event(&key);
    Ok(true)
}

/// PFSELFTEST
fn pfselftest(call: &mut Call<'_>) -> CommandResult {
    hll::self_test().map_err(|reason| CommandError::new(format!("ERR TESTFAILED {reason}")))?;
    call.reply.ok();
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("pfdebug", 3, Group::HyperLogLog, pfdebug)
        .flags(Flags::WRITE.union(Flags::DENYOOM).union(Flags::ADMIN))
        .keys(&[KeySpec::one(2, KeyFlags::RW.union(KeyFlags::ACCESS))])
        .usage("subcommand key")
        .with_docs("2.8.9", "Inspect a HyperLogLog's internals or convert it to the dense encoding."),
    Command::new("pfselftest", 1, Group::HyperLogLog, pfselftest)
        .flags(Flags::ADMIN)
        .with_docs("2.8.9", "Test the sparse and dense HyperLogLog encodings against known cardinalities."),
];
