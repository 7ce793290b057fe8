//! Logins in memcached's text protocol: `set KEY FLAGS EXPTIME BYTES` with `USER PASSWORD` as its value.

use pycluster_protocol::DEFAULT_USER;
use pycluster_protocol::memcached::{is_noreply, parse_credentials, text_login_error};
use pycluster_resp::{Arg, Args, Reply};
use pycluster_server::Core;
use pycluster_server::clients::Session;

use super::{Invocation, check_and_run};
use crate::memcached::find;
use crate::{Outcome, handler, registry};

/// Returns whether the first request on a connection is a login, even though the connection needs no
/// authentication. This check prevents the password from being stored as a value.
///
/// The protocol cannot distinguish a login from a `set`. A request counts as a login if its value holds a user's
/// password. A request also counts if it has no expiry and its key is one that clients use for logins: `auth` with
/// an existing user name, or `login` with any two words. With `noreply`, it must also switch to another user,
/// because a login that fails or changes nothing would drop the value unnoticed.
#[cold]
pub(super) fn is_login(core: &Core, args: Args<'_>) -> bool {
    let Some((name, password)) = parse_credentials(args).filter(|_| args.get(0) == b"set") else {
        return false;
    };
    let users = &core.server.access.users;
    let is_word = |text: &[u8]| !text.is_empty() && !text.iter().any(u8::is_ascii_whitespace);
    let is_name =
        is_word(name) && name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(byte));
    let looks_like_login = match args.get(1) {
        b"auth" => users.get(name).is_some(),
        b"login" => users.get(name).is_some() || (is_name && is_word(password)),
        _ => false,
    };
    let user = users.authenticate(name, password);
    let is_noticed =
        !is_noreply(find(b"set").map(|verb| &verb.spec), args) || (user.is_some() && name != DEFAULT_USER);
    (looks_like_login && args.get(4) == b"0" && is_noticed)
        || user.is_some_and(|user| !user.needs_no_password())
}

/// Runs a login, which is the only request that an unauthenticated client may send.
#[cold]
pub(super) fn log_in(core: &mut Core, session: &mut Session, reply: &mut Reply, args: Args<'_>) -> Outcome {
    let Some(credentials) = parse_credentials(args).filter(|_| args.get(0) == b"set") else {
        let error = core.server.access.refusal(session, text_login_error(args));
        core.server.monitoring.stats.count_error(error.code());
        reply.error_bytes(error.as_bytes());
        return Outcome::Done;
    };
    authenticate(core, session, reply, credentials, |reply| reply.raw(b"STORED\r\n"))
}

/// Runs AUTH with a user name and a password. `confirm` writes the reply if the login succeeds.
pub(super) fn authenticate(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    (name, password): (&[u8], &[u8]),
    confirm: impl FnOnce(&mut Reply),
) -> Outcome {
    let auth_args: [Arg; 3] = [b"AUTH", name, password].map(|word| Arg::from(word.to_vec()));
    let Some(entry) = registry().find(b"auth") else { return Outcome::Done };
    let invocation =
        Invocation { args: Args::from_owned(&auth_args), entry, first_key: None, flags: entry.spec.flags };
    check_and_run::<false>(core, session, reply, invocation, |call| {
        let mark = call.reply.mark();
        handler(entry.id)(call)?;
        call.reply.truncate(mark);
        confirm(call.reply);
        Ok(())
    })
}
