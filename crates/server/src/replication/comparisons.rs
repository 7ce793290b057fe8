//! A replica's results of comparing its data with samples from its primary.

use std::collections::VecDeque;

use pycluster_store::keyspace::Keyspace;

use super::{LinkState, Replication, Sample};
use crate::clients::ClientKey;

/// The number of comparisons that a replica tracks. A new comparison replaces the oldest.
const COMPARISONS_MAX: usize = 64;

/// The comparisons on one replication link. A full sync or a new primary implies a new link.
#[derive(Debug, Default)]
pub(super) struct Comparisons {
    link: Option<ClientKey>,
    /// The id of each comparison, and whether its sample has arrived.
    requests: VecDeque<(u64, bool)>,
    /// The first difference. It is retained, because the next random sample may miss it.
    difference: Option<String>,
}

impl Replication {
    /// Registers the comparison `id` if it is new, and returns its state: `disconnected`, `pending`, `equal`,
    /// or `different` followed by a description.
    pub fn poll_comparison(&mut self, id: u64) -> String {
        let Some(Comparisons { requests, difference, .. }) = self.current_comparisons() else {
            return "disconnected".to_owned();
        };
        if let Some(difference) = difference {
            return format!("different {difference}");
        }
        if requests.contains(&(id, true)) {
            return "equal".to_owned();
        }
        if !requests.contains(&(id, false)) {
            requests.push_front((id, false));
            requests.truncate(COMPARISONS_MAX);
        }
        "pending".to_owned()
    }

    /// Compares `keyspace` with the argument of the primary's PING, if that is a registered sample.
    ///
    /// An unregistered sample may be older than the end of the snapshot that this node has loaded. That
    /// snapshot can lack expired hash fields whose deletion follows the sample in the stream.
    pub fn compare_with_sample(&mut self, keyspace: &Keyspace, message: &[u8]) {
        if let Some(Comparisons { requests, difference: difference @ None, .. }) = self.current_comparisons()
            && let Some(sample) = Sample::decode(message)
            && let Some((_, has_arrived)) = requests.iter_mut().find(|(id, _)| *id == sample.id)
        {
            *has_arrived = true;
            *difference = sample.find_difference(keyspace);
            self.needs_full_sync |= difference.is_some();
        }
    }

    /// Returns the comparisons of the current link, or `None` unless that link is up.
    fn current_comparisons(&mut self) -> Option<&mut Comparisons> {
        let link = self.upstream.as_ref().filter(|upstream| upstream.link == LinkState::Up)?.client;
        if self.comparisons.link != link {
            self.comparisons = Comparisons { link, ..Comparisons::default() };
        }
        Some(&mut self.comparisons)
    }
}
