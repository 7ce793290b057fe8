//! The commands that change or report the state of a connection. A change of user, database or protocol version
//! is validated by a node, and then moves the client to another pool.

use std::ops::Range;

use pycluster_protocol::{CommandError, CommandSpec, DEFAULT_USER, validate_library_info, validate_name};
use pycluster_resp::frames::{elements, error_text, string};
use pycluster_resp::{Args, Protocol, Reply, parse_i64};

use super::{Completion, client_list, tracking, unsupported};
use crate::backend::{Backend, Profile};
use crate::cache_port::with_refusal_code;
use crate::client::{Access, Client, Kind, Operation};
use crate::routes::Route;
use crate::shared::Purpose;

/// A user name and a password.
pub(crate) type Credentials = (Vec<u8>, Vec<u8>);

/// The number of databases that a standalone server has by default.
const USUAL_DATABASES: usize = 16;

/// A change that takes effect if the node accepts the command.
pub(crate) enum Change {
    Auth(Credentials),
    Hello { is_resp3: bool, credentials: Option<Credentials>, name: Option<Vec<u8>> },
    Select(usize),
    Reset,
}

/// Handles a command of the connection group.
pub(super) fn push(
    client: &mut Client,
    backend: &mut Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let first = client.batch.operations.len();
    let change = match spec.name {
        "auth" if args.len() > 3 => return Err(CommandError::SYNTAX),
        "auth" => {
            push_login(client, backend, &args.iter_from(0).collect::<Vec<_>>());
            let user = if args.len() == 2 { DEFAULT_USER } else { args.get(1) };
            Change::Auth((user.to_vec(), args.get(args.len() - 1).to_vec()))
        }
        "hello" => push_hello(client, backend, args)?,
        "select" => {
            let Some(database) =
                parse_i64(args.get(1)).and_then(|index| usize::try_from(i32::try_from(index).ok()?).ok())
            else {
                // A node words the error.
                client.batch.push_request(Operation::new(Route::Any, Kind::Read), args);
                return Ok(());
            };
            let pool = backend.pool(Profile { database, ..client.pool.profile.clone() });
            client.batch.push_request(Operation::new(Route::Any, Kind::Idempotent).in_pool(pool), args);
            Change::Select(database)
        }
        "reset" => Change::Reset,
        "client|list" => return client_list::push(client, backend, args),
        "client|tracking" | "client|caching" | "client|getredir" | "client|trackinginfo"
            if backend.options.purpose == Purpose::Cache =>
        {
            return tracking::push(client, backend, spec, args);
        }
        _ => return answer_locally(client, backend, spec, args),
    };
    client.batch.barrier_from(first, Completion::Session(Box::new(change)).into());
    Ok(())
}

/// Adds an operation that has a node verify a password. A shared link proves only that an earlier client knew it.
pub(crate) fn push_login(client: &mut Client, backend: &mut Backend, command: &[&[u8]]) {
    let needs_credentials = client.pool.profile.needs_credentials;
    let pool = backend.pool(Profile { is_for_logins: true, needs_credentials, ..Profile::default() });
    client.batch.push_command(Operation::new(Route::Any, Kind::Idempotent).in_pool(pool), command);
}

/// Makes a client act as the user whose credentials a node has accepted.
pub(crate) fn log_in(client: &mut Client, backend: &mut Backend, credentials: Credentials) {
    client.set_profile(backend, Profile { credentials: Some(credentials), ..client.pool.profile.clone() });
    client.access = Access::Granted;
}

pub(super) fn complete(client: &mut Client, backend: &mut Backend, operations: Range<usize>, change: Change) {
    let reply = operations.map(|index| client.batch.reply(index).to_vec()).next().unwrap_or_default();
    match (error_text(&reply), change) {
        (Some(error), Change::Select(database))
            if backend.options.is_sharded
                && (database < USUAL_DATABASES || backend.options.purpose == Purpose::Cache)
                && error == CommandError::DB_INDEX_OUT_OF_RANGE.as_bytes() =>
        {
            let count = USUAL_DATABASES.max(database + 1);
            let mut error = CommandError::new(format!(
                "ERR DB index is out of range; add databases with `pycluster up --cluster-databases {count}`"
            ));
            if backend.options.purpose == Purpose::Cache {
                error = with_refusal_code(error);
            }
            client.output.error_bytes(error.as_bytes());
        }
        (Some(_), _) => client.output.raw(&reply),
        (None, Change::Auth(credentials)) => {
            log_in(client, backend, credentials);
            client.output.ok();
        }
        (None, Change::Hello { is_resp3, credentials, name }) => {
            if let Some(credentials) = credentials {
                log_in(client, backend, credentials);
            }
            if let Some(name) = name {
                client.state_mut().name = name;
            }
            client.set_profile(backend, Profile { is_resp3, ..client.pool.profile.clone() });
            client.output.protocol = if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
            write_hello_reply(&mut client.output, &reply, client.id);
        }
        (None, Change::Select(database)) => {
            client.set_profile(backend, Profile { database, ..client.pool.profile.clone() });
            client.output.ok();
        }
        (None, Change::Reset) => {
            client.close_links(backend, |_| true);
            let state = client.state_mut();
            (state.name, state.transaction, state.watch, state.subscriptions, state.tracking) =
                Default::default();
            client.set_profile(backend, client.pool.profile.after_reset());
            (client.access, client.output.protocol) = (Access::Unknown, Protocol::Resp2);
            client.output.simple("RESET");
        }
    }
}

/// HELLO [protover [AUTH username password] [SETNAME clientname]]
fn push_hello(client: &mut Client, backend: &mut Backend, args: Args<'_>) -> Result<Change, CommandError> {
    let is_resp3 = match parse_i64(args.get(1)) {
        _ if args.len() == 1 => client.output.is_resp3(),
        Some(version @ (2 | 3)) => version == 3,
        Some(_) => return Err(CommandError::NO_PROTO),
        None => {
            return Err(CommandError::from_static("ERR Protocol version is not an integer or out of range"));
        }
    };
    let (mut credentials, mut name, mut index) = (None, None, 2);
    while index < args.len() {
        let option = args.get(index);
        if option.eq_ignore_ascii_case(b"AUTH") && index + 2 < args.len() {
            credentials = Some((args.get(index + 1).to_vec(), args.get(index + 2).to_vec()));
            index += 3;
        } else if option.eq_ignore_ascii_case(b"SETNAME") && index + 1 < args.len() {
            name = Some(validate_name(args.get(index + 1))?.to_vec());
            index += 2;
        } else {
            return Err(CommandError::with_quoted_input("ERR Syntax error in HELLO option '", option, "'"));
        }
    }
    let version = if is_resp3 { b"3" } else { b"2" };
    if let Some((user, password)) = &credentials {
        push_login(client, backend, &[b"HELLO", version, b"AUTH", user, password]);
    } else {
        let pool = backend.pool(Profile { is_resp3, ..client.pool.profile.clone() });
        client
            .batch
            .push_command(Operation::new(Route::Any, Kind::Idempotent).in_pool(pool), &[b"HELLO", version]);
    }
    Ok(Change::Hello { is_resp3, credentials, name })
}

/// Writes a node's HELLO reply with the fields that describe the proxy replaced.
fn write_hello_reply(out: &mut Reply, reply: &[u8], id: u64) {
    let fields: Vec<_> = elements(reply).collect();
    out.map(fields.len() / 2);
    for field in fields.as_chunks::<2>().0 {
        out.raw(field[0]);
        match string(field[0]) {
            Some(b"id") => out.integer(id as i64),
            Some(b"mode") => out.bulk(b"standalone"),
            Some(b"role") => out.bulk(b"master"),
            _ => out.raw(field[1]),
        }
    }
}

/// Handles the commands that concern only the client's own connection.
fn answer_locally(
    client: &mut Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    match spec.name {
        "quit" => client.is_closing = true,
        "client|setname" => client.state_mut().name = validate_name(args.get(2))?.to_vec(),
        "client|setinfo" => {
            validate_library_info(args)?;
            let state = client.state_mut();
            let is_name = args.get(2).eq_ignore_ascii_case(b"LIB-NAME");
            *(if is_name { &mut state.library_name } else { &mut state.library_version }) =
                args.get(3).to_vec();
        }
        // The proxy sends no redirects, and never evicts clients.
        "client|capa" | "client|no-evict" => {}
        "client|id" => {
            let id = client.id as i64;
            client.respond(|reply| reply.integer(id));
            return Ok(());
        }
        // A node's Unix socket would bypass the proxy.
        "client|unixsocket" => {
            client.respond(Reply::null);
            return Ok(());
        }
        "client|getname" => {
            let name = client.state_mut().name.clone();
            client.respond(|reply| if name.is_empty() { reply.null() } else { reply.bulk(&name) });
            return Ok(());
        }
        "client|info" => {
            let line = client_list::describe_with_command(client, backend, spec.name).text;
            client.respond(|reply| reply.verbatim(line.as_bytes()));
            return Ok(());
        }
        name => return Err(unsupported(name)),
    }
    client.respond(Reply::ok);
    Ok(())
}
