//! The rules of a cache port: it splits more commands than other ports, refuses job queues, and records the
//! clients that need a Redis port instead.

mod batches;
mod queues;
mod refusals;
mod splits;

pub(crate) use batches::{NOT_A_BATCH_ERROR, is_batch_command};
pub(crate) use queues::{
    check_chord, check_command, check_script, check_split_transaction, may_be_chord_size,
};
pub use refusals::RefusedClient;
pub(crate) use refusals::{Refusals, refuse, with_refusal_code};
pub(crate) use splits::{push_set_operation, push_tag_flush};

use std::ops::Range;

use pycluster_protocol::{CommandError, CommandSpec, Flags};
use pycluster_resp::frames::{elements, error_text};

use crate::backend::Backend;
use crate::client::Client;
use crate::redis::{self, Merge};
use crate::shared::Purpose;

/// The processing of the replies to a request at a cache port.
#[derive(Debug)]
pub(crate) enum Completion {
    /// The command with this name can use undeclared keys, so its node may refuse it.
    Checked(&'static str),
    /// A transaction in one slot that has such a command.
    CheckedTransaction,
    Sets(Box<splits::SetOperation>),
    Steps(Box<splits::Steps>),
}

impl From<Completion> for crate::client::Completion {
    fn from(completion: Completion) -> Self {
        redis::Completion::Merge(Merge::CachePort(completion)).into()
    }
}

/// Writes the response to a request whose operations all have their replies, or takes its next step.
pub(crate) fn complete(
    client: &mut Client,
    backend: &Backend,
    operations: Range<usize>,
    completion: &Completion,
) {
    match completion {
        Completion::Checked(name) => {
            let reply = client.batch.reply(operations.start);
            match node_refusal(client, backend, name, reply) {
                Some(error) => client.output.error_bytes(error.as_bytes()),
                None => client.output.raw(reply),
            }
        }
        Completion::CheckedTransaction => {
            let reply = client.batch.reply(operations.start);
            if elements(reply).all(|element| error_text(element).is_none()) {
                return client.output.raw(reply);
            }
            client.output.array(elements(reply).count());
            for element in elements(reply) {
                match node_refusal(client, backend, "exec", element) {
                    Some(error) => client.output.error_bytes(error.as_bytes()),
                    None => client.output.raw(element),
                }
            }
        }
        Completion::Sets(operation) => splits::complete_set_operation(client, operations, operation),
        Completion::Steps(steps) => splits::complete_step(client, operations, steps),
    }
}

/// Returns whether a command can use keys that are not among its arguments, as scripts and SORT can.
pub(crate) fn can_use_undeclared_keys(spec: &CommandSpec) -> bool {
    spec.flags.contains(Flags::NO_MANDATORY_KEYS) || spec.name.starts_with("sort")
}

/// Records a node's `reply` if it refuses a command of a cache port's client, and returns the error for the client.
pub(crate) fn node_refusal(
    client: &Client,
    backend: &Backend,
    command: &'static str,
    reply: &[u8],
) -> Option<CommandError> {
    let text = error_text(reply).filter(|_| backend.options.purpose == Purpose::Cache)?;
    refusals::from_node_error(text).map(|error| refuse(client, backend, command, error))
}
