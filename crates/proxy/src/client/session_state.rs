//! The state that a client of a Redis port has on its node. The proxy derives it from the commands that the node has
//! accepted, and restores it on each new dedicated link.

use std::collections::BTreeMap;

use indexmap::IndexSet;
use pycluster_protocol::proxy_link::{CONTINUE_BEGIN, CONTINUE_COMMAND, CONTINUE_END};
use pycluster_protocol::{DEFAULT_USER, Registry, SubscriptionKind};
use pycluster_resp::frames::{elements, is_null};
use pycluster_resp::{parse_i64, truncate_at_nul};

use super::tracking::TrackingOptions;
use crate::backend::Profile;

const KINDS: [SubscriptionKind; 3] =
    [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard];
pub(super) const INVALIDATION_CHANNEL: &[u8] = b"__redis__:invalidate";

/// A command's name and arguments.
pub(crate) type Command = Vec<Vec<u8>>;

/// The mode of CLIENT REPLY.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    Skip,
}

/// The commands that the node has queued since MULTI.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueuedCommands {
    pub commands: Vec<Command>,
    pub bytes: usize,
    pub is_aborted: bool,
}

/// Everything that is needed to continue a client on another link.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionState {
    /// The CLIENT ID, or 0 until a node has assigned it.
    pub id: u64,
    pub profile: Profile,
    pub name: Vec<u8>,
    pub library_name: Vec<u8>,
    pub library_version: Vec<u8>,
    pub reply_mode: ReplyMode,
    /// The latest command for each of the other modes, such as MONITOR or CLIENT NO-TOUCH, by the mode's name.
    pub modes: BTreeMap<String, Command>,
    pub tracking: Option<TrackingOptions>,
    /// The CLIENT CACHING that applies to the next command or transaction.
    pub caching: Option<Command>,
    /// The names, by [`SubscriptionKind`].
    pub subscriptions: [IndexSet<Vec<u8>>; 3],
    pub transaction: Option<QueuedCommands>,
    pub is_watching: bool,
}

impl SessionState {
    /// Returns whether a data command has the same effect and reply on a shared link.
    pub(crate) fn is_plain(&self) -> bool {
        self.reply_mode == ReplyMode::On
            && self.modes.keys().all(|mode| mode == "client|capa")
            && self.tracking.is_none()
            && self.transaction.is_none()
            && !self.is_watching
            && !self.has_subscriptions()
    }

    pub(crate) fn has_subscriptions(&self) -> bool {
        self.subscriptions.iter().any(|names| !names.is_empty())
    }

    /// Returns whether the client expects invalidations on this connection.
    pub(crate) fn receives_invalidations(&self) -> bool {
        self.subscriptions[SubscriptionKind::Channel as usize].contains(INVALIDATION_CHANNEL)
            || (self.profile.is_resp3
                && self.tracking.as_ref().is_some_and(|options| options.redirect.is_none()))
    }

    /// Applies a command that the node has run without an error. `name` is its name in the command table.
    pub(crate) fn apply(&mut self, name: &str, command: Command) {
        let arg = |index: usize| command.get(index).map_or(&[][..], Vec::as_slice);
        let is = |index, word: &str| arg(index).eq_ignore_ascii_case(word.as_bytes());
        match name {
            "auth" if command.len() <= 3 => {
                let user = if command.len() == 2 { DEFAULT_USER } else { arg(1) };
                self.profile.credentials = Some((user.to_vec(), arg(command.len() - 1).to_vec()));
            }
            "hello" if command.len() > 1 => {
                self.profile.is_resp3 = is(1, "3");
                let mut index = 2;
                while index < command.len() {
                    if is(index, "AUTH") {
                        self.profile.credentials = Some((arg(index + 1).to_vec(), arg(index + 2).to_vec()));
                        index += 3;
                    } else {
                        self.name = truncate_at_nul(arg(index + 1)).to_vec();
                        index += 2;
                    }
                }
            }
            "select" => self.profile.database = parse_i64(arg(1)).unwrap_or(0) as usize,
            "reset" => self.reset(),
            "multi" => self.transaction = Some(QueuedCommands::default()),
            "discard" => (self.transaction, self.is_watching) = (None, false),
            "watch" | "unwatch" => self.is_watching = name == "watch",
            "client|setname" => self.name = arg(2).to_vec(),
            "client|setinfo" if is(2, "LIB-NAME") => self.library_name = arg(3).to_vec(),
            "client|setinfo" => self.library_version = arg(3).to_vec(),
            "client|reply" if is(2, "ON") => self.reply_mode = ReplyMode::On,
            "client|reply" if is(2, "OFF") => self.reply_mode = ReplyMode::Off,
            "client|reply" if self.reply_mode != ReplyMode::Off => self.reply_mode = ReplyMode::Skip,
            "client|tracking" if is(2, "OFF") => (self.tracking, self.caching) = (None, None),
            "client|tracking" => self.tracking.get_or_insert_default().update(&command),
            "client|caching" => self.caching = Some(command),
            "client|no-evict" | "client|no-touch" | "client|import-source" if is(2, "OFF") => {
                self.modes.remove(name);
            }
            "readwrite" => _ = self.modes.remove("readonly"),
            "client|no-evict"
            | "client|no-touch"
            | "client|import-source"
            | "client|capa"
            | "client|consistency"
            | "readonly"
            | "monitor" => _ = self.modes.insert(name.to_owned(), command),
            _ => match subscription_change(name) {
                Some((kind, true)) => self.subscriptions[kind as usize].extend(command.into_iter().skip(1)),
                Some((kind, false)) if command.len() == 1 => self.subscriptions[kind as usize].clear(),
                Some((kind, false)) => command[1..]
                    .iter()
                    .for_each(|name| _ = self.subscriptions[kind as usize].swap_remove(name)),
                None => {}
            },
        }
    }

    /// Ends the transaction, and applies those of its commands that have succeeded according to EXEC's `reply`.
    /// Returns their names.
    pub(crate) fn apply_exec(&mut self, registry: &Registry, reply: &[u8]) -> Vec<&'static str> {
        let Some(transaction) = self.transaction.take() else { return Vec::new() };
        (self.is_watching, self.caching) = (false, None);
        let names: Vec<_> = transaction.commands.iter().map(|command| name_of(registry, command)).collect();
        if is_null(reply) || !names.iter().any(|name| changes_session(name)) {
            return Vec::new();
        }
        let (mut results, mut applied) = (elements(reply), Vec::new());
        for (name, command) in names.into_iter().zip(transaction.commands) {
            if results.next().is_none_or(|result| result.starts_with(b"-")) {
                continue;
            }
            // Each name has its own confirmation.
            let confirmations = match subscription_change(name) {
                Some((kind, _)) if command.len() == 1 => self.subscriptions[kind as usize].len(),
                Some(_) => command.len() - 1,
                None => 1,
            };
            results.by_ref().take(confirmations.saturating_sub(1)).for_each(drop);
            self.apply(name, command);
            applied.push(name);
        }
        applied
    }

    /// Passes to `write` the commands that restore what the handshake does not carry.
    pub(crate) fn write_commands(&self, mut write: impl FnMut(&[Vec<u8>])) {
        self.modes.values().for_each(|command| write(command));
        self.tracking.iter().for_each(|options| write(&options.command(options.redirect)));
        let is_checked = self.has_subscriptions();
        if is_checked {
            write(&[CONTINUE_COMMAND.to_vec(), CONTINUE_BEGIN.to_vec()]);
        }
        for (kind, names) in KINDS.iter().zip(&self.subscriptions).filter(|(_, names)| !names.is_empty()) {
            let name = kind.confirmation_types().0.as_bytes().to_vec();
            write(&std::iter::once(name).chain(names.iter().cloned()).collect::<Command>());
        }
        if is_checked {
            write(&[CONTINUE_COMMAND.to_vec(), CONTINUE_END.to_vec()]);
        }
        self.caching.iter().for_each(|command| write(command));
        if let Some(transaction) = &self.transaction {
            // A nested MULTI aborts the transaction.
            (0..=usize::from(transaction.is_aborted)).for_each(|_| write(&[b"MULTI".to_vec()]));
            transaction.commands.iter().for_each(|command| write(command));
        }
    }

    fn reset(&mut self) {
        let old = std::mem::take(self);
        (self.id, self.library_name, self.library_version) = (old.id, old.library_name, old.library_version);
        self.profile = old.profile.after_reset();
        self.modes.extend(old.modes.into_iter().filter(|(mode, _)| mode == "client|capa"));
    }
}

/// Returns whether the proxy must observe the outcome of the command with this name.
pub(crate) fn changes_session(name: &str) -> bool {
    // Unlike other commands, no subcommand of CLIENT ends the effect of CLIENT CACHING.
    name.starts_with("client|")
        || subscription_change(name).is_some()
        || matches!(
            name,
            "auth"
                | "hello"
                | "select"
                | "reset"
                | "multi"
                | "exec"
                | "discard"
                | "watch"
                | "unwatch"
                | "readonly"
                | "readwrite"
                | "monitor"
                | "script|flush"
        )
}

/// Returns the kind of subscription that the command with this name changes, and whether it subscribes.
pub(crate) fn subscription_change(name: &str) -> Option<(SubscriptionKind, bool)> {
    KINDS.into_iter().find_map(|kind| {
        let (subscribe, unsubscribe) = kind.confirmation_types();
        (name == subscribe || name == unsubscribe).then_some((kind, name == subscribe))
    })
}

/// Returns a command's name in the command table, or an empty string if it has none.
pub(crate) fn name_of(registry: &Registry, command: &[Vec<u8>]) -> &'static str {
    let entry = command.first().and_then(|name| registry.find(name));
    let entry = match (entry, command.get(1)) {
        (Some(container), Some(name)) if container.spec.subcommands_count > 0 => {
            registry.find_subcommand(container, name)
        }
        _ => entry,
    };
    entry.map_or("", |entry| entry.spec.name)
}
