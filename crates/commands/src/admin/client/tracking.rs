//! CLIENT TRACKING and related subcommands, which configure invalidation messages for client-side caching.

use pycluster_protocol::CommandError;
use pycluster_resp::{Args, truncate_at_nul};
use pycluster_server::clients::{ClientKey, ClientTracking, Redirection, SessionFlags, TrackingMode};

use crate::call::{Call, CommandResult};

const BCAST_SWITCH_ERROR: CommandError = CommandError::from_static(
    "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a \
     different mode.",
);
const OPT_MODE_SWITCH_ERROR: CommandError = CommandError::from_static(
    "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a \
     different mode.",
);
const CACHING_NOT_ALLOWED_ERROR: CommandError = CommandError::from_static(
    "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
);

/// The options that follow ON or OFF.
#[derive(Default)]
struct Options<'a> {
    redirection: Option<Redirection>,
    prefixes: Vec<&'a [u8]>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    no_loop: bool,
}

impl<'a> Options<'a> {
    fn parse(call: &Call<'_>, args: Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut index = 3;
        while index < args.len() {
            let has_value = index + 1 < args.len();
            if call.is_keyword(index, "REDIRECT") && has_value {
                index += 1;
                if options.redirection.is_some() {
                    return Err(CommandError::from_static(
                        "ERR A client can only redirect to a single other client",
                    ));
                }
                options.redirection = Some(find_redirect_target(call, index)?);
            } else if call.is_keyword(index, "PREFIX") && has_value {
                index += 1;
                options.prefixes.push(args.get(index));
            } else if call.is_keyword(index, "BCAST") {
                options.broadcast = true;
            } else if call.is_keyword(index, "OPTIN") {
                options.opt_in = true;
            } else if call.is_keyword(index, "OPTOUT") {
                options.opt_out = true;
            } else if call.is_keyword(index, "NOLOOP") {
                options.no_loop = true;
            } else {
                return Err(CommandError::SYNTAX);
            }
            index += 1;
        }
        Ok(options)
    }

    /// Returns the requested tracking mode. Fails if the options conflict with each other or with the
    /// client's existing mode.
    fn mode(&self, existing: Option<&ClientTracking>) -> Result<TrackingMode, CommandError> {
        if !self.prefixes.is_empty() && !self.broadcast {
            return Err(CommandError::from_static("ERR PREFIX option requires BCAST mode to be enabled"));
        }
        if existing.is_some_and(|existing| (existing.mode == TrackingMode::Broadcast) != self.broadcast) {
            return Err(BCAST_SWITCH_ERROR);
        }
        let mode = match (self.broadcast, self.opt_in, self.opt_out) {
            (true, false, false) => TrackingMode::Broadcast,
            (true, ..) => {
                return Err(CommandError::from_static("ERR OPTIN and OPTOUT are not compatible with BCAST"));
            }
            (_, true, true) => {
                return Err(CommandError::from_static(
                    "ERR You can't specify both OPTIN mode and OPTOUT mode",
                ));
            }
            (_, true, _) => TrackingMode::OptIn,
            (_, _, true) => TrackingMode::OptOut,
            _ => TrackingMode::Read,
        };
        match (existing.map(|existing| existing.mode), mode) {
            (Some(TrackingMode::OptIn), TrackingMode::OptOut)
            | (Some(TrackingMode::OptOut), TrackingMode::OptIn) => Err(OPT_MODE_SWITCH_ERROR),
            _ => Ok(mode),
        }
    }

    /// Checks that none of the client's new and existing prefixes overlap.
    fn check_prefixes(&self, existing: &[Box<[u8]>]) -> CommandResult {
        let overlap = |one: &[u8], other: &[u8]| one.starts_with(other) || other.starts_with(one);
        for (index, prefix) in self.prefixes.iter().enumerate() {
            let existing = existing.iter().map(|existing| (&**existing, "an existing"));
            let given = self.prefixes[index + 1..].iter().map(|given| (*given, "another provided"));
            if let Some((other, which)) = existing.chain(given).find(|(other, _)| overlap(prefix, other)) {
                return Err(CommandError::new(
                    [
                        b"ERR Prefix '",
                        truncate_at_nul(prefix),
                        b"' overlaps with ",
                        which.as_bytes(),
                        b" prefix '",
                        truncate_at_nul(other),
                        b"'. Prefixes for a single client must not overlap.",
                    ]
                    .concat(),
                ));
            }
        }
        Ok(())
    }
}

/// Looks up the REDIRECT target: the client that will receive the invalidation messages.
fn find_redirect_target(call: &Call<'_>, index: usize) -> Result<Redirection, CommandError> {
    let id = call.parse_integer(index)?;
    let others = call.server.clients.others().map(|client| &client.session);
    // A target that is restored later is reconnected then.
    let absent = Redirection { id: id.unsigned_abs(), client: ClientKey::from_u64(u64::MAX) };
    std::iter::once(&*call.session)
        .chain(others)
        .find(|session| i64::try_from(session.id) == Ok(id) && !session.flags.contains(SessionFlags::KILLED))
        .map(|session| Redirection { id: session.id, client: session.key })
        .or(call.session.flags.contains(SessionFlags::RESTORING).then_some(absent))
        .ok_or(CommandError::from_static("ERR The client ID you want redirect to does not exist"))
}

/// CLIENT TRACKING (ON | OFF) [REDIRECT client-id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]
pub(super) fn tracking(call: &mut Call<'_>) -> CommandResult {
    let options = Options::parse(call, call.args)?;
    if call.is_keyword(2, "OFF") {
        call.server.disable_tracking(call.session);
        call.reply.ok();
        return Ok(());
    }
    if !call.is_keyword(2, "ON") {
        return Err(CommandError::SYNTAX);
    }
    let existing = call.session.tracking.as_deref();
    let mode = options.mode(existing)?;
    let mut prefixes = existing.map(|existing| existing.prefixes.clone()).unwrap_or_default();
    options.check_prefixes(&prefixes)?;
    if mode == TrackingMode::Broadcast {
        // No prefix means all keys, which is the same as the empty prefix.
        let given = if options.prefixes.is_empty() { &[b"".as_slice()] } else { options.prefixes.as_slice() };
        prefixes.extend(given.iter().map(|prefix| Box::from(*prefix)));
        prefixes.sort_unstable();
        prefixes.dedup();
    }
    let requested = ClientTracking {
        id: 0,
        mode,
        no_loop: options.no_loop,
        redirection: options.redirection,
        prefixes,
        caching: existing.is_some_and(|existing| existing.caching),
    };
    call.server.enable_tracking(call.session, requested, call.keys.keyspace);
    call.reply.ok();
    Ok(())
}

/// CLIENT CACHING (YES | NO)
pub(super) fn caching(call: &mut Call<'_>) -> CommandResult {
    let (yes, no) = (call.is_keyword(2, "YES"), call.is_keyword(2, "NO"));
    let tracking = call.session.tracking.as_mut().ok_or(CACHING_NOT_ALLOWED_ERROR)?;
    if yes && tracking.mode != TrackingMode::OptIn {
        return Err(CommandError::from_static(
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        ));
    }
    if no && tracking.mode != TrackingMode::OptOut {
        return Err(CommandError::from_static(
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        ));
    }
    if !yes && !no {
        return Err(CommandError::SYNTAX);
    }
    tracking.caching = true;
    call.reply.ok();
    Ok(())
}

/// Returns the id of the REDIRECT target: 0 if there is no redirection, -1 if tracking is off.
fn redirection_id(call: &Call<'_>) -> i64 {
    let tracking = call.session.tracking.as_ref();
    tracking.map_or(-1, |tracking| tracking.redirection.map_or(0, |redirection| redirection.id as i64))
}

/// CLIENT GETREDIR
pub(super) fn getredir(call: &mut Call<'_>) -> CommandResult {
    call.reply.integer(redirection_id(call));
    Ok(())
}

/// CLIENT TRACKINGINFO
pub(super) fn trackinginfo(call: &mut Call<'_>) -> CommandResult {
    let mut flags = Vec::new();
    let tracking = call.session.tracking.as_deref();
    match tracking {
        None => flags.push("off"),
        Some(tracking) => {
            flags.push("on");
            let mode_flags: &[&str] = match (tracking.mode, tracking.caching) {
                (TrackingMode::Read, _) => &[],
                (TrackingMode::Broadcast, _) => &["bcast"],
                (TrackingMode::OptIn, false) => &["optin"],
                (TrackingMode::OptIn, true) => &["optin", "caching-yes"],
                (TrackingMode::OptOut, false) => &["optout"],
                (TrackingMode::OptOut, true) => &["optout", "caching-no"],
            };
            flags.extend(mode_flags);
            if tracking.no_loop {
                flags.push("noloop");
            }
            if call.server.tracking.is_redirect_broken(tracking.id) {
                flags.push("broken_redirect");
            }
        }
    }
    call.reply.map(3);
    call.reply.bulk(b"flags");
    call.reply.set(flags.len());
    flags.iter().for_each(|flag| call.reply.bulk(flag.as_bytes()));
    call.reply.bulk(b"redirect");
    call.reply.integer(redirection_id(call));
    call.reply.bulk(b"prefixes");
    let prefixes = tracking.map_or(&[][..], |tracking| &tracking.prefixes);
    call.reply.array(prefixes.len());
    prefixes.iter().for_each(|prefix| call.reply.bulk(prefix));
    Ok(())
}
