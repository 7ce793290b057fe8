//! The commands of the binary protocol. They decode a request's fields, call the code that the text protocol
//! uses, and encode the outcome.

mod items;

use std::sync::LazyLock;

use pycluster_protocol::memcached::{Kind, UNLIMITED_ARGS};
use pycluster_resp::memcached_binary::{HEADER_BYTES, Header, Operation, Response, Status};
use pycluster_resp::{Arg, Args};
use pycluster_system::version::MEMCACHED_VERSION;

use super::remove::flush_after;
use super::{Verb, VerbHandler, connection, stats};
use crate::call::{Call, CommandResult};

/// The implementation of an operation.
pub(crate) struct Command {
    pub(crate) verb: Verb,
    /// The name of the equivalent text command, which MONITOR and the logs show.
    pub name: Arg,
}

/// Returns the command for an operation, or `None` for logins, which the dispatcher runs as AUTH.
#[inline]
pub(crate) fn command(operation: Operation) -> Option<&'static Command> {
    static COMMANDS: LazyLock<Vec<Option<Command>>> = LazyLock::new(|| {
        let mut commands = Vec::new();
        for (operation, verb) in verbs() {
            commands.resize_with(commands.len().max(operation as usize + 1), || None);
            commands[operation as usize] = Some(Command { name: verb.name.as_bytes().to_vec().into(), verb });
        }
        commands
    });
    COMMANDS.get(operation as usize)?.as_ref()
}

fn verbs() -> Vec<(Operation, Verb)> {
    let keyed = |name, equivalent, run: VerbHandler| Verb::new(name, equivalent, (0, UNLIMITED_ARGS), run);
    let keyless = |name, equivalent, run: VerbHandler| {
        keyed(name, equivalent, run).with_args_len(1).kind(Kind::Keyless)
    };
    vec![
        (Operation::Get, keyed("get", "get", items::get).assigns_cas()),
        (Operation::GetKey, keyed("get", "get", items::get).assigns_cas()),
        (Operation::GetAndTouch, keyed("gat", "getex", items::get_and_touch)),
        (Operation::GetKeyAndTouch, keyed("gat", "getex", items::get_and_touch)),
        (Operation::Touch, keyed("touch", "expire", items::touch)),
        (Operation::Set, keyed("set", "set", items::set).with_args_len(3)),
        (Operation::Add, keyed("add", "set", items::set).with_args_len(3)),
        (Operation::Replace, keyed("replace", "set", items::set).with_args_len(3)),
        (Operation::Append, keyed("append", "append", items::concatenate).with_args_len(3)),
        (Operation::Prepend, keyed("prepend", "set", items::concatenate).with_args_len(3)),
        (Operation::Delete, keyed("delete", "del", items::delete)),
        (Operation::Increment, keyed("incr", "incrby", items::incr_or_decr)),
        (Operation::Decrement, keyed("decr", "decrby", items::incr_or_decr)),
        (Operation::Flush, keyless("flush_all", "flushdb", flush)),
        (Operation::Stat, keyless("stats", "info", stat)),
        (Operation::Noop, keyless("noop", "hello", noop)),
        (Operation::Version, keyless("version", "hello", version)),
        (Operation::Quit, keyless("quit", "quit", quit)),
        (Operation::SaslListMechanisms, keyless("sasl_list_mechs", "hello", list_sasl_mechanisms)),
    ]
}

/// The header and the extras of a request.
struct Request<'a> {
    header: Header,
    extras: &'a [u8],
}

impl<'a> Request<'a> {
    /// Decodes the arguments produced by the parser.
    #[inline]
    fn decode(extra_args: Args<'a>) -> Self {
        let head = extra_args.get(0);
        Self {
            header: Header::read(head).unwrap_or_default(),
            extras: head.get(HEADER_BYTES..).unwrap_or_default(),
        }
    }

    /// Returns the `N` bytes at `offset` of the extras, or zeros if the request omits them.
    #[inline]
    fn extras_bytes<const N: usize>(&self, offset: usize) -> [u8; N] {
        self.extras.get(offset..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
    }

    /// Returns the expiration time at `offset` of the extras.
    fn exptime_at(&self, offset: usize) -> i64 {
        u32::from_be_bytes(self.extras_bytes(offset)).into()
    }

    /// Reports success, unless the request is quiet.
    fn reply_success(&self, call: &mut Call<'_>) -> CommandResult {
        if self.header.is_quiet { Ok(()) } else { respond(call, Response::default()) }
    }
}

#[inline]
fn respond(call: &mut Call<'_>, response: Response<'_>) -> CommandResult {
    response.write(call.reply);
    Ok(())
}

fn flush(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let request = Request::decode(extra_args);
    flush_after(call, request.exptime_at(0))?;
    request.reply_success(call)
}

/// Writes one response for each statistic in the group named by the key, followed by an empty response.
fn stat(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    match extra_args.get(1) {
        b"reset" => stats::reset(call),
        b"detail on" | b"detail off" | b"detail dump" => {}
        group => {
            if !stats::write_group(call, group) {
                return respond(call, Response::from_status(Status::NotFound));
            }
        }
    }
    respond(call, Response::default())
}

fn noop(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    respond(call, Response::default())
}

fn version(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    respond(call, Response::with_value(MEMCACHED_VERSION.as_bytes()))
}

fn quit(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    connection::quit(call, extra_args)?;
    Request::decode(extra_args).reply_success(call)
}

fn list_sasl_mechanisms(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    respond(call, Response::with_value(b"PLAIN"))
}
