//! Converts replication state and events for Python.

use pycluster_server::Core;
use pycluster_server::clients::WritePause;
use pycluster_server::replication::ReplicationEvent;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};

use super::aof::position_to_tuple;

/// Builds the result of `Engine.replication`.
pub(super) fn replication_to_dict<'py>(py: Python<'py>, core: &Core) -> PyResult<Bound<'py, PyDict>> {
    let server = &core.server;
    let replication = &server.replication;
    let offset = server.stream.log.end();
    let fields = PyDict::new(py);
    fields.set_item("role", if replication.is_replica() { "replica" } else { "primary" })?;
    fields.set_item("replication_id", &replication.history.id)?;
    let second = replication.history.second.as_ref();
    fields.set_item("second_replication_id", second.map(|second| &second.id))?;
    fields.set_item("second_offset", second.map(|second| second.end))?;
    fields.set_item("offset", offset)?;
    fields.set_item("psync_offset", offset + 1)?;
    fields.set_item("place", position_to_tuple(server.replication_info(&core.keyspace)))?;
    fields.set_item("is_loading_snapshot", replication.is_loading_snapshot)?;
    fields.set_item("needs_full_sync", replication.needs_full_sync)?;
    fields.set_item("stored_keys", core.keyspace.stored_len())?;
    if let Some(upstream) = &replication.upstream {
        fields.set_item("host", &upstream.host)?;
        fields.set_item("port", upstream.port)?;
        fields.set_item("link", upstream.link.name())?;
        let sync = upstream.sync.as_ref();
        fields.set_item("transferred_bytes", sync.map_or(0, |sync| sync.received_bytes))?;
        fields.set_item("transfer_bytes", sync.and_then(|sync| sync.total_bytes()))?;
    }
    let replicas = PyList::empty(py);
    for (client, link) in server.replication.replicas(&server.clients) {
        let replica = PyDict::new(py);
        let address = format!("{}:{}", link.announced_or_peer_host(&client.session.address), link.port);
        replica.set_item("address", address)?;
        replica.set_item("state", link.state.name())?;
        replica.set_item("offset", link.acknowledged)?;
        replica.set_item("lag_s", link.lag_s(server.now.monotonic_us))?;
        replica.set_item("is_indexing", link.is_indexing)?;
        replicas.append(replica)?;
    }
    fields.set_item("replicas", replicas)?;
    let counting = replication.progress.up_to_date().iter().map(|run_id| String::from_utf8_lossy(run_id));
    fields.set_item("counting", PyList::new(py, counting.collect::<Vec<_>>())?)?;
    Ok(fields)
}

/// Converts an event to its name followed by its arguments.
pub(super) fn event(event: ReplicationEvent) -> Vec<String> {
    match event {
        ReplicationEvent::LinkDown(reason) => vec!["link-down".to_owned(), reason],
        ReplicationEvent::ApplyFailed(what) => vec!["not-run".to_owned(), what],
        ReplicationEvent::SnapshotReceived => vec!["snapshot-received".to_owned()],
        ReplicationEvent::Synced => vec!["synced".to_owned()],
        ReplicationEvent::Promoted => vec!["promoted".to_owned()],
        ReplicationEvent::UpToDateSetChanged => vec!["counting-changed".to_owned()],
        ReplicationEvent::ExportChanged => vec!["export-changed".to_owned()],
        ReplicationEvent::Degraded => vec!["degraded".to_owned()],
    }
}

/// Converts run ids to the bytes that the engine compares.
pub(super) fn run_ids(texts: Vec<String>) -> Vec<Vec<u8>> {
    texts.into_iter().map(String::into_bytes).collect()
}

/// Parses the reason for a write pause.
pub(super) fn parse_write_pause(reason: &str) -> PyResult<WritePause> {
    match reason {
        "handover" => Ok(WritePause::SWITCHOVER),
        "shutdown" => Ok(WritePause::SHUTDOWN),
        _ => Err(PyValueError::new_err(format!("unknown write pause reason: {reason}"))),
    }
}
