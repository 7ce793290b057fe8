//! CLIENT TRACKING and the related commands at a cache port. A node validates the options, and the proxy implements
//! REDIRECT (`client/tracking.rs`).

use pycluster_protocol::proxy_link::READY_COMMAND;
use pycluster_protocol::{CommandError, CommandSpec};
use pycluster_resp::frames::error_text;
use pycluster_resp::{Args, Reply, parse_i64};

use super::Completion;
use crate::backend::{Backend, Lane};
use crate::client::{Client, Command, Kind, Operation, Tracking};
use crate::routes::Route;
use crate::shared::lock;

/// Handles CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
pub(super) fn push(
    client: &mut Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let mut reply = Reply::new(client.output.protocol);
    match spec.name {
        "client|tracking" => return push_tracking(client, backend, args),
        "client|caching" => {
            set_caching(client, args.get(2))?;
            reply.ok();
        }
        "client|getredir" => reply.integer(redirect_id(client.tracking())),
        _ => write_info(client.tracking(), &mut reply),
    }
    client.respond(|out| out.raw(&reply.take_all()));
    Ok(())
}

/// Applies a pending CLIENT CACHING to the operations from index `first`, which belong to the command `spec`.
#[inline]
pub(super) fn apply_caching(client: &mut Client, spec: &CommandSpec, first: usize) {
    let Some(state) = client.state.as_deref_mut() else { return };
    if let Some(tracking) = state.tracking.as_mut().filter(|tracking| tracking.has_caching)
        && state.transaction.is_none()
        && !spec.name.starts_with("client|")
    {
        tracking.has_caching = false;
        client.batch.operations[first..]
            .iter_mut()
            .for_each(|operation| operation.details_mut().has_caching = true);
    }
}

/// Adopts the options of a CLIENT TRACKING if the node has accepted them. The operation is the batch's last.
pub(super) fn complete(client: &mut Client, backend: &mut Backend, index: usize, command: &Command) {
    if let Some(error) = error_text(client.batch.reply(index)) {
        return client.output.error_bytes(error);
    }
    client.close_links(backend, |lane| lane == Lane::Private);
    let state = client.state_mut();
    if command[2].eq_ignore_ascii_case(b"OFF") {
        state.tracking = None;
        return client.output.ok();
    }
    let new = || Box::new(Tracking { epoch: backend.routes.epoch, is_enabling: true, ..Tracking::default() });
    let tracking = state.tracking.get_or_insert_with(new);
    tracking.options.update(command);
    tracking.is_redirect_broken = false;
    // BCAST must cover every change that follows the reply. A shard that is down gets its link later.
    let routes = if tracking.options.is_broadcast { backend.routes.all_shards() } else { Vec::new() };
    for route in routes.into_iter().filter(|route| backend.is_available(*route)) {
        let operation = Operation { lane: Lane::Private, ..Operation::new(route, Kind::Idempotent) };
        client.batch.push_command(operation, &[READY_COMMAND]);
    }
    client.batch.group_from(index + 1, Completion::TrackingEnabled.into());
}

pub(super) fn complete_enabling(client: &mut Client) {
    client.tracking_mut().into_iter().for_each(|tracking| tracking.is_enabling = false);
    client.output.ok();
}

fn push_tracking(client: &mut Client, backend: &Backend, args: Args<'_>) -> Result<(), CommandError> {
    let mut forwarded: Vec<&[u8]> = args.first_n(3).iter_from(0).collect();
    let (mut options, mut has_redirect) = (args.iter_from(3), false);
    while let Some(option) = options.next() {
        let is_redirect = option.eq_ignore_ascii_case(b"REDIRECT");
        let value = if is_redirect || option.eq_ignore_ascii_case(b"PREFIX") { options.next() } else { None };
        let Some(id) = value.filter(|_| is_redirect) else {
            forwarded.extend([option].into_iter().chain(value));
            continue;
        };
        if std::mem::replace(&mut has_redirect, true) {
            return Err(CommandError::from_static("ERR A client can only redirect to a single other client"));
        }
        let id =
            parse_i64(id).ok_or(CommandError::from_static("ERR value is not an integer or out of range"))?;
        if !u64::try_from(id).is_ok_and(|id| lock(&backend.shared.redirects).clients.contains_key(&id)) {
            return Err(CommandError::from_static("ERR The client ID you want redirect to does not exist"));
        }
    }
    let first = client.batch.operations.len();
    let operation = Operation { lane: Lane::Private, ..Operation::new(Route::Any, Kind::Idempotent) };
    client.batch.push_command(operation, &forwarded);
    client.batch.barrier_from(first, Completion::Tracking(args.to_vec()).into());
    Ok(())
}

fn set_caching(client: &mut Client, answer: &[u8]) -> Result<(), CommandError> {
    let tracking = client.tracking_mut().ok_or(CommandError::from_static(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
    ))?;
    let (is_allowed, error) = match answer.to_ascii_lowercase().as_slice() {
        b"yes" => (
            tracking.options.is_opt_in,
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        ),
        b"no" => (
            tracking.options.is_opt_out,
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        ),
        _ => return Err(CommandError::SYNTAX),
    };
    tracking.has_caching |= is_allowed;
    if is_allowed { Ok(()) } else { Err(CommandError::from_static(error)) }
}

/// Returns the ID of the REDIRECT target: 0 if there is none, -1 if tracking is off.
fn redirect_id(tracking: Option<&Tracking>) -> i64 {
    tracking.map_or(-1, |tracking| tracking.options.redirect.unwrap_or(0) as i64)
}

fn write_info(tracking: Option<&Tracking>, out: &mut Reply) {
    let off = Tracking::default();
    let Tracking { options, has_caching, is_redirect_broken, .. } = tracking.unwrap_or(&off);
    let flags = [
        (tracking.is_none(), "off"),
        (tracking.is_some(), "on"),
        (options.is_broadcast, "bcast"),
        (options.is_opt_in, "optin"),
        (options.is_opt_in && *has_caching, "caching-yes"),
        (options.is_opt_out, "optout"),
        (options.is_opt_out && *has_caching, "caching-no"),
        (options.is_no_loop, "noloop"),
        (*is_redirect_broken, "broken_redirect"),
    ];
    let set_flags = flags.iter().filter(|(is_set, _)| *is_set);
    out.map(3);
    out.bulk(b"flags");
    out.set(set_flags.clone().count());
    set_flags.for_each(|(_, name)| out.bulk(name.as_bytes()));
    out.bulk(b"redirect");
    out.integer(redirect_id(tracking));
    out.bulk(b"prefixes");
    out.array(options.prefixes.len());
    options.prefixes.iter().for_each(|prefix| out.bulk(prefix));
}
