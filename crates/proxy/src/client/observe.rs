//! Updates the state of a Redis port's client from the replies to its commands, in the order of its requests.

use pycluster_resp::frames::bulk_strings;
use pycluster_resp::{Protocol, Reply};

use super::operation::Role;
use super::session_state::{Command, ReplyMode, name_of};
use super::{Access, Client};
use crate::backend::Backend;
use crate::redis;
use crate::shared::lock;

impl Client {
    /// Applies the outcome of an operation. Returns whether its reply must be passed on as it is.
    #[inline(never)]
    pub(super) fn observe(&mut self, backend: &mut Backend, index: usize, role: Role) -> bool {
        let Some(dedicated) = self.dedicated.as_deref_mut() else { return true };
        let (state, reply) = (&mut dedicated.state, self.batch.reply(index));
        let (is_error, mut is_visible) = (reply.starts_with(b"-"), state.reply_mode == ReplyMode::On);
        if state.reply_mode == ReplyMode::Skip {
            state.reply_mode = ReplyMode::On;
        }
        if let Some(details) = self.batch.operations[index].details.as_ref().filter(|_| !is_error) {
            details
                .scripts
                .iter()
                .for_each(|digest| lock(&backend.shared.scripts).accept(digest, dedicated.node_id));
        }
        let is_queued = state.transaction.is_some() && reply.starts_with(b"+QUEUED");
        let needs_command = is_queued || matches!(role, Role::Session | Role::Subscription);
        let command = if needs_command { command_of(&self.batch, index) } else { Command::new() };
        let name = if is_queued { "" } else { name_of(backend.options.commands.registry, &command) };
        let mut applied = Vec::new();
        match &mut state.transaction {
            Some(transaction) if is_queued => {
                transaction.bytes +=
                    command.iter().map(|arg| arg.len() + size_of::<Vec<u8>>()).sum::<usize>();
                transaction.commands.extend((!transaction.is_aborted).then_some(command));
                return is_visible;
            }
            Some(_) if name == "exec" => applied = state.apply_exec(backend.options.commands.registry, reply),
            Some(transaction) if is_error => {
                (transaction.is_aborted, transaction.commands) = (true, Vec::new())
            }
            _ if is_error || name.is_empty() => {}
            _ => {
                let was_off = state.reply_mode == ReplyMode::Off;
                state.apply(name, command);
                applied.push(name);
                is_visible |= role == Role::Subscription || was_off && name == "reset";
                if name == "client|reply" {
                    is_visible = state.reply_mode == ReplyMode::On;
                }
            }
        }
        if state.transaction.is_none() && !name.starts_with("client|") {
            state.caching = None;
        }
        if !applied.is_empty() {
            self.adopt_state(backend, &applied);
            // If the node has replayed the reply of EXEC, the link lacks the transaction's changes.
            if name == "exec" && self.batch.operations[index].may_have_run {
                self.replace_dedicated_link(backend);
            }
        }
        is_visible && !redis::write_adjusted_reply(self, backend, index, role, name)
    }

    /// Updates the rest of the client after the commands with these names have changed its state.
    fn adopt_state(&mut self, backend: &mut Backend, names: &[&str]) {
        let Some(profile) = self.dedicated.as_ref().map(|dedicated| &dedicated.state.profile) else { return };
        if *profile != self.pool.profile {
            self.pool = backend.pool(profile.clone());
        }
        self.output.protocol = if profile.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        if names.contains(&"reset") {
            self.access = Access::Unknown;
        } else if profile.credentials.is_some() {
            self.access = Access::Granted;
        }
        if names.contains(&"script|flush") {
            *lock(&backend.shared.scripts) = Default::default();
        }
    }
}

fn command_of(batch: &super::Batch, index: usize) -> Command {
    let mut encoded = Reply::default();
    batch.copy_request(batch.operations[index].body.clone(), &mut encoded);
    bulk_strings(&encoded.take_all()).map(<[u8]>::to_vec).collect()
}
