//! The rules of a cache port: it splits more commands than other ports, refuses job queues, and records the
//! clients that need a Redis port instead.

mod queues;
mod refusals;
mod splits;

pub(crate) use queues::{check_command, check_script, check_split_transaction};
pub use refusals::RefusedClient;
pub(crate) use refusals::{Refusals, refuse};
pub(crate) use splits::{push_set_operation, push_tag_flush};

use std::ops::Range;

use pycluster_resp::frames::error_text;

use crate::backend::Backend;
use crate::client::Client;
use crate::redis::{self, Merge};

/// The processing of the replies to a request at a cache port.
#[derive(Debug)]
pub(crate) enum Completion {
    /// The command with this name can use undeclared keys, so its node may refuse it.
    Checked(&'static str),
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
            match error_text(reply).and_then(refusals::from_node_error) {
                Some(error) => {
                    let error = refuse(client, backend, name, error);
                    client.output.error_bytes(error.as_bytes());
                }
                None => client.output.raw(reply),
            }
        }
        Completion::Sets(operation) => splits::complete_set_operation(client, operations, operation),
        Completion::Steps(steps) => splits::complete_step(client, operations, steps),
    }
}
