//! ACL SETUSER, GETUSER, DELUSER, LIST, USERS and WHOAMI.

use std::sync::Arc;

use pycluster_protocol::{CommandError, DEFAULT_USER};
use pycluster_resp::Reply;
use pycluster_server::acl::{Selector, User, format_user, superuser};

use crate::admin::control::{commit_port_change, is_port_client};
use crate::call::{Call, CommandResult};

/// ACL SETUSER username [rule ...]
pub(super) fn setuser(call: &mut Call<'_>) -> CommandResult {
    let rules: Vec<&[u8]> = call.args.iter_from(3).collect();
    let user = call.server.access.users.build_user(call.args.get(2), &rules, call.server.acl_rule_context());
    let user = user.map_err(|error| CommandError::new([b"ERR ", error.as_slice()].concat()))?;
    if !is_port_client(call) {
        call.reply.ok();
    } else if !commit_user(call, &user)? {
        return Ok(());
    }
    call.server.access.put_user(&mut call.server.clients, Some(call.session), user);
    Ok(())
}

/// Commits the ACL SETUSER that results in `user`. Returns whether the caller must also apply it at once.
fn commit_user(call: &mut Call<'_>, user: &User) -> Result<bool, CommandError> {
    let users = &call.server.access.users;
    let before = users.build_user(user.name(), &[], call.server.acl_rule_context());
    let before = before.map_err(|error| CommandError::new([b"ERR ", error.as_slice()].concat()))?;
    let exists = if users.get(user.name()).is_some() { b"1" } else { b"0" };
    let mut change = vec![user.name().to_vec(), exists.to_vec(), format_user(&before), format_user(user)];
    change.extend(call.args.iter_from(3).map(<[u8]>::to_vec));
    commit_port_change(call, change)
}

/// ACL DELUSER username [username ...]
pub(super) fn deluser(call: &mut Call<'_>) -> CommandResult {
    if call.args.iter_from(2).any(|name| name == DEFAULT_USER) {
        return Err(CommandError::from_static("ERR The 'default' user cannot be removed"));
    }
    let is_committed = is_port_client(call);
    if is_committed && !commit_deletion(call)? {
        return Ok(());
    }
    let deleted = call
        .args
        .iter_from(2)
        .filter(|name| call.server.access.delete_user(&mut call.server.clients, call.session, name))
        .count();
    if !is_committed {
        call.reply.integer(deleted as i64);
    }
    Ok(())
}

/// Commits an ACL DELUSER. Returns whether the caller must also apply it at once.
fn commit_deletion(call: &mut Call<'_>) -> Result<bool, CommandError> {
    let users = &call.server.access.users;
    let exists = |name: &[u8]| if users.get(name).is_some() { b"1" } else { b"0" };
    let change = call.args.iter_from(2).flat_map(|name| [name.to_vec(), exists(name).to_vec()]).collect();
    commit_port_change(call, change)
}

/// ACL GETUSER username
pub(super) fn getuser(call: &mut Call<'_>) -> CommandResult {
    let reply = &mut *call.reply;
    let Some(user) = call.server.access.users.get(call.args.get(2)) else {
        reply.null();
        return Ok(());
    };
    reply.map(7);
    reply.bulk(b"flags");
    let flags = [if user.is_enabled() { "on" } else { "off" }, "nopass"];
    let flags = &flags[..1 + usize::from(user.needs_no_password())];
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    reply.array(user.password_hashes().len());
    user.password_hashes().for_each(|hash| reply.bulk(hash.as_bytes()));
    write_selector(reply, user.root_selector());
    reply.bulk(b"selectors");
    reply.array(user.selectors().len());
    for selector in user.selectors() {
        reply.map(4);
        write_selector(reply, selector);
    }
    Ok(())
}

/// Writes a selector's four fields: commands, keys, channels and databases.
fn write_selector(reply: &mut Reply, selector: &Selector) {
    reply.bulk(b"commands");
    reply.bulk(selector.command_rules().as_bytes());
    reply.bulk(b"keys");
    reply.bulk(&selector.key_rules());
    reply.bulk(b"channels");
    reply.bulk(&selector.channel_rules());
    reply.bulk(b"databases");
    reply.bulk(selector.database_rule().as_bytes());
}

/// ACL LIST
pub(super) fn list(call: &mut Call<'_>) -> CommandResult {
    reply_per_user(call, format_user);
    Ok(())
}

/// ACL USERS
pub(super) fn users(call: &mut Call<'_>) -> CommandResult {
    reply_per_user(call, |user| user.name().to_vec());
    Ok(())
}

fn reply_per_user(call: &mut Call<'_>, format_user: impl Fn(&User) -> Vec<u8>) {
    let users = call.server.access.users.iter();
    call.reply.array(users.len());
    users.for_each(|user| call.reply.bulk(&format_user(user)));
}

/// ACL WHOAMI
pub(super) fn whoami(call: &mut Call<'_>) -> CommandResult {
    if Arc::ptr_eq(&call.session.user, superuser()) {
        call.reply.null();
    } else {
        call.reply.bulk(call.session.user.name());
    }
    Ok(())
}
