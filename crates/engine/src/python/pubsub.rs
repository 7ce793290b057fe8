//! Converts subscription changes for Python, which forwards them between nodes.

use pycluster_protocol::SubscriptionKind;
use pycluster_server::pubsub::{AnnouncementBatch, TopicChanges};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

type Names<'py> = Vec<Bound<'py, PyBytes>>;
/// The topic, the added names and the removed names.
type ChangesTuple<'py> = (&'static str, Names<'py>, Names<'py>);
/// A batch of changes: whether it starts a resync, the changes, whether it finishes the resync, and its
/// sequence number.
pub(super) type BatchTuple<'py> = (bool, Vec<ChangesTuple<'py>>, bool, u64);

pub(super) fn batch_to_tuple(py: Python<'_>, portion: AnnouncementBatch) -> BatchTuple<'_> {
    let names = |names: &[Box<[u8]>]| names.iter().map(|name| PyBytes::new(py, name)).collect();
    let changes =
        |TopicChanges { topic, added, removed }: &TopicChanges| (topic.name(), names(added), names(removed));
    (portion.begins, portion.changes.iter().map(changes).collect(), portion.completes, portion.number)
}

pub(super) fn parse_topic(name: &str) -> PyResult<SubscriptionKind> {
    SubscriptionKind::from_name(name).ok_or_else(|| PyValueError::new_err(format!("unknown topic: {name}")))
}
