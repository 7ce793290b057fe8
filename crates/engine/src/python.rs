//! The Python bindings of the engine: `pycluster.node._engine`, with type stubs in `node/_engine.pyi`.

mod aof;
mod control_request;
mod descriptors;
mod error;
mod export;
mod peer_user;
mod proxy;
mod pubsub;
mod rdb;
mod replication;
mod reply;
mod settings;
mod tls;

use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use pycluster_resp::slot::SlotIndex;
use pycluster_server::Identity;
use pycluster_server::cluster::ownership::Topology;
use pycluster_server::replication::{Handshake, IN_SYNC_LAG_MAX_MS, InSyncReplicas, RemoteReplicas};
use pycluster_system::version::REDIS_VERSION;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyTuple};

use crate::engine;
use crate::reactor::SocketPermissions;
use control_request::ControlRequest;
use error::{DirectoryLockedError, EngineError, to_py_err};
use reply::{Reply, to_reply};
use settings::{as_slice_pairs, read_settings, settings_to_dict};
use tls::TlsLink;

/// The data path of one node. The mutex only makes the type `Sync`. It is never locked, because every method
/// takes `&mut self`.
#[pyclass(module = "pycluster.node._engine")]
struct Engine(Mutex<engine::Engine>);

impl Engine {
    fn core(&mut self) -> &mut engine::Engine {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

fn borrow_fd(fd: i32) -> PyResult<BorrowedFd<'static>> {
    if fd < 0 {
        return Err(PyValueError::new_err(format!("not a file descriptor: {fd}")));
    }
    // SAFETY: `fd` is not negative, and it is only passed to system calls during this call, which reject a
    // closed descriptor.
    Ok(unsafe { BorrowedFd::borrow_raw(fd) })
}

#[pymethods]
impl Engine {
    #[new]
    #[pyo3(signature = (*, config = None, cluster = false, member = false, node_id = String::new(), run_id = String::new()))]
    fn new(
        config: Option<&Bound<'_, PyAny>>,
        cluster: bool,
        member: bool,
        node_id: String,
        run_id: String,
    ) -> PyResult<Self> {
        let settings = config.map_or_else(|| Ok(Vec::new()), read_settings)?;
        let identity = Identity { node_id, run_id, cluster };
        let mut engine = engine::Engine::new(identity, as_slice_pairs(&settings)).map_err(to_py_err)?;
        if member {
            engine.mark_cluster_member();
        }
        Ok(Self(Mutex::new(engine)))
    }

    #[pyo3(signature = (*, names = None))]
    fn lock_directory(&mut self, names: Option<(String, String)>) -> PyResult<()> {
        self.core().lock_directory(names).map_err(|taken| DirectoryLockedError::new_err(taken.to_string()))
    }

    fn stored_aof<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
        aof::stored(py, &self.core().core().server.config)
    }

    #[pyo3(signature = (*, dump = None))]
    fn load_aof(&mut self, dump: Option<PathBuf>) -> PyResult<()> {
        self.core().load_aof(dump.as_deref()).map_err(to_py_err)
    }

    fn load_rdb(&mut self, path: PathBuf) -> PyResult<()> {
        self.core().load_rdb(&path).map_err(to_py_err)
    }

    fn assume_outdated_snapshot(&mut self) {
        self.core().assume_outdated_snapshot();
    }

    fn assume_compressed_files(&mut self) {
        self.core().assume_compressed_files();
    }

    #[getter]
    fn is_loading(&mut self) -> bool {
        self.core().is_loading()
    }

    fn loading_progress<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let progress = self.core().loading_progress();
        let fields = PyDict::new(py);
        fields.set_item("total_bytes", progress.total_bytes)?;
        fields.set_item("loaded_bytes", progress.loaded_bytes)?;
        fields.set_item("keys_loaded", progress.keys_loaded)?;
        fields.set_item("keys_expired", progress.keys_expired)?;
        fields.set_item("ignored", progress.ignored)?;
        Ok(fields)
    }

    fn listen(&mut self, host: &str, port: u16) -> PyResult<u16> {
        self.core().listen(host, port).map_err(to_py_err)
    }

    fn listen_tls(&mut self, host: &str, port: u16) -> PyResult<u16> {
        self.core().listen_tls(host, port).map_err(to_py_err)
    }

    fn attach_tls(&mut self, fd: i32, tls: PyRefMut<'_, TlsLink>) -> PyResult<()> {
        let stream = tls::take_stream(tls)?;
        self.core().attach_tls(borrow_fd(fd)?, stream);
        Ok(())
    }

    fn connect_tls(&mut self, host: &str) -> PyResult<TlsLink> {
        self.core().connect_tls(host).map(TlsLink::new).map_err(to_py_err)
    }

    fn hold_plain_port(&mut self, fd: i32) -> PyResult<()> {
        self.core().hold_plain_port(borrow_fd(fd)?).map_err(to_py_err)
    }

    #[pyo3(signature = (fd, database = 0))]
    fn hold_memcached_port(&mut self, fd: i32, database: usize) -> PyResult<()> {
        self.core().hold_memcached_port(borrow_fd(fd)?, database).map_err(to_py_err)
    }

    fn open_plain_port(&mut self) -> PyResult<()> {
        self.core().open_plain_port().map_err(to_py_err)
    }

    fn drain_plain_port(&mut self) -> PyResult<()> {
        self.core().drain_plain_port().map_err(to_py_err)
    }

    fn close_idle_plain_clients(&mut self) -> PyResult<()> {
        self.core().close_idle_plain_clients().map_err(to_py_err)
    }

    fn close_plain_port(&mut self) -> PyResult<()> {
        self.core().close_plain_port().map_err(to_py_err)
    }

    #[getter]
    fn plain_clients_count(&mut self) -> usize {
        self.core().plain_client_count()
    }

    #[pyo3(signature = (path, *, mode = None, group = None))]
    fn listen_unix(&mut self, path: PathBuf, mode: Option<u32>, group: Option<u32>) -> PyResult<()> {
        self.core().listen_unix(&path, SocketPermissions { mode, group }).map_err(to_py_err)
    }

    fn heartbeat_page(&mut self) -> PyResult<i32> {
        Ok(self.core().heartbeat_page().map_err(to_py_err)?.as_raw_fd())
    }

    fn set_lease_file(&mut self, fd: Option<i32>) -> PyResult<()> {
        self.core().set_lease_file(fd.map(borrow_fd).transpose()?).map_err(to_py_err)
    }

    fn fileno(&mut self) -> i32 {
        self.core().fd().as_raw_fd()
    }

    #[pyo3(signature = (*, budget_us))]
    fn turn(&mut self, py: Python<'_>, budget_us: u64) -> PyResult<Vec<ControlRequest>> {
        let requests = py.detach(|| self.core().turn(budget_us)).map_err(to_py_err)?;
        Ok(requests.into_iter().map(ControlRequest).collect())
    }

    fn watch(&mut self, fd: i32) -> PyResult<()> {
        self.core().watch(borrow_fd(fd)?).map_err(to_py_err)
    }

    fn unwatch(&mut self, fd: i32) -> PyResult<()> {
        self.core().unwatch(borrow_fd(fd)?).map_err(to_py_err)
    }

    fn reply(&mut self, request_id: u64, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let value = to_reply(value)?;
        self.core().reply(request_id, &value).map_err(to_py_err)
    }

    fn config_get<'py>(&mut self, py: Python<'py>, pattern: &str) -> PyResult<Bound<'py, PyDict>> {
        settings_to_dict(py, self.core().config_get(pattern))
    }

    #[getter]
    fn config_changes(&mut self) -> u64 {
        self.core().core_mut().server.config.change_count
    }

    fn config_set(&mut self, settings: &Bound<'_, PyAny>) -> PyResult<()> {
        let settings = read_settings(settings)?;
        self.core().config_set(as_slice_pairs(&settings)).map_err(to_py_err)
    }

    fn set_shard_limit(&mut self, peer_bytes: u64, smallest_node: String) -> PyResult<()> {
        self.core().set_shard_limit(peer_bytes, smallest_node).map_err(to_py_err)
    }

    fn load_users(&mut self, text: &[u8], path: &str) -> PyResult<()> {
        self.core().load_users(text, path).map_err(to_py_err)
    }

    fn close_clients_of(&mut self, user: &[u8]) -> PyResult<()> {
        self.core().close_clients_of(user).map_err(to_py_err)
    }

    fn close_replica_links(&mut self) -> PyResult<()> {
        self.core().close_replica_links().map_err(to_py_err)
    }

    #[getter]
    fn passed_over_rules(&mut self) -> Vec<String> {
        self.core().core_mut().server.access.users.ignored_rules().iter().map(str::to_owned).collect()
    }

    fn set_secret(&mut self, secret: &str) {
        self.core().set_secret(secret.as_bytes());
    }

    #[getter]
    fn secret(&mut self) -> String {
        String::from_utf8_lossy(self.core().secret()).into_owned()
    }

    fn users_text<'py>(&mut self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.core().users_text())
    }

    #[pyo3(signature = (*sections))]
    fn info<'py>(&mut self, py: Python<'py>, sections: Vec<String>) -> PyResult<Bound<'py, PyDict>> {
        let sections: Vec<&str> = sections.iter().map(String::as_str).collect();
        let fields = PyDict::new(py);
        for (name, value) in self.core().info(&sections) {
            fields.set_item(name, value)?;
        }
        Ok(fields)
    }

    fn dbsize(&mut self) -> u64 {
        self.core().dbsize()
    }

    fn count_keys_in_slot(&mut self, slot: u16) -> PyResult<usize> {
        let slot =
            SlotIndex::new(slot).ok_or_else(|| EngineError::new_err(format!("no such slot: {slot}")))?;
        Ok(self.core().core_mut().keyspace.slot_len(slot))
    }

    #[pyo3(signature = (
        *, slot_owners, endpoints, mine, replica, down_reason, importing = None, open_slots = Vec::new(),
        primaries = Vec::new()
    ))]
    #[expect(clippy::too_many_arguments, reason = "these are keyword arguments in Python")]
    fn set_topology(
        &mut self,
        slot_owners: &[u8],
        endpoints: Vec<(Option<String>, u16)>,
        mine: Option<usize>,
        replica: bool,
        down_reason: Option<String>,
        importing: Option<&[u8]>,
        open_slots: Vec<(u16, usize, bool)>,
        primaries: Vec<(String, u16)>,
    ) -> PyResult<()> {
        let mut topology = Topology::new(slot_owners, endpoints, mine, replica, down_reason)
            .and_then(|topology| topology.with_open_slots(&open_slots))
            .map_err(EngineError::new_err)?;
        if let Some(importing) = importing {
            topology = topology.with_imports(export::slots(importing)?);
        }
        self.core().set_primaries(primaries);
        self.core().set_topology(topology).map_err(to_py_err)
    }

    #[pyo3(signature = (fd, *, slots, received))]
    fn export_slots(&mut self, fd: i32, slots: &[u8], received: &[u8]) -> PyResult<()> {
        let slots = export::slots(slots)?;
        self.core().export_slots(borrow_fd(fd)?, slots, received).map_err(to_py_err)
    }

    fn export_state<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
        self.core().export_state().map(|state| export::state(py, state)).transpose()
    }

    fn pause_slots(&mut self) -> PyResult<()> {
        self.core().pause_slots().map_err(to_py_err)
    }

    fn resume_slots(&mut self) -> PyResult<()> {
        self.core().resume_slots().map_err(to_py_err)
    }

    fn end_export(&mut self) -> PyResult<()> {
        self.core().end_export().map_err(to_py_err)
    }

    fn publish(&mut self, channel: &[u8], message: &[u8]) -> PyResult<()> {
        self.core().publish(channel, message).map_err(to_py_err)
    }

    #[getter]
    fn has_pubsub_changes(&mut self) -> bool {
        self.core().has_pubsub_changes()
    }

    fn take_closed_links(&mut self) -> Vec<(String, bool, String)> {
        let ended = self.core().take_closed_links().into_iter();
        ended.map(|link| (link.name, link.is_outgoing, link.reason)).collect()
    }

    fn announce_subscriptions(&mut self) {
        self.core().announce_subscriptions();
    }

    fn set_switchover_candidate(&mut self, is_candidate: bool) {
        self.core().set_switchover_candidate(is_candidate);
    }

    fn drop_promotion_record(&mut self) {
        self.core().drop_promotion_record();
    }

    fn set_remote_route_delay(&mut self, delay_ms: u64) {
        self.core().set_remote_route_delay(delay_ms);
    }

    #[getter]
    fn is_pausing_publishers(&mut self) -> bool {
        self.core().core().server.is_pausing_publishers()
    }

    fn bus_lost(&mut self) {
        self.core().on_bus_lost();
    }

    fn take_subscriptions<'py>(&mut self, py: Python<'py>) -> Option<pubsub::BatchTuple<'py>> {
        self.core().take_subscriptions().map(|portion| pubsub::batch_to_tuple(py, portion))
    }

    fn confirm_subscriptions(&mut self, number: u64) -> PyResult<()> {
        self.core().confirm_subscriptions(number).map_err(to_py_err)
    }

    fn update_peer_subscriptions(
        &mut self,
        node_id: &str,
        link: &str,
        topic: &str,
        added: Vec<Bound<'_, PyBytes>>,
        removed: Vec<Bound<'_, PyBytes>>,
    ) -> PyResult<()> {
        let topic = pubsub::parse_topic(topic)?;
        let added: Vec<&[u8]> = added.iter().map(|name| name.as_bytes()).collect();
        let removed: Vec<&[u8]> = removed.iter().map(|name| name.as_bytes()).collect();
        self.core().update_peer_subscriptions(node_id, link, topic, &added, &removed);
        Ok(())
    }

    fn begin_peer_resync(&mut self, node_id: &str) {
        self.core().begin_peer_resync(node_id);
    }

    fn finish_peer_resync(&mut self, node_id: &str) {
        self.core().finish_peer_resync(node_id);
    }

    fn forget_peer(&mut self, node_id: &str) -> bool {
        self.core().remove_peer(node_id)
    }

    fn attach_outgoing_link(&mut self, fd: i32, link: &str) -> PyResult<()> {
        self.core().attach_outgoing_link(borrow_fd(fd)?, link).map_err(to_py_err)
    }

    fn attach_incoming_link(&mut self, fd: i32) -> PyResult<()> {
        self.core().attach_incoming_link(borrow_fd(fd)?).map_err(to_py_err)
    }

    fn set_primary(&mut self, host: &str, port: u16) -> PyResult<()> {
        self.core().set_primary(host, port).map_err(to_py_err)
    }

    fn become_primary(&mut self) -> PyResult<()> {
        self.core().become_primary().map_err(to_py_err)
    }

    #[expect(clippy::too_many_arguments, reason = "these are keyword arguments in Python")]
    #[pyo3(signature = (fd, *, replication_id, offset, full, received, data_version = None, version_since = None))]
    fn attach_primary_link(
        &mut self,
        fd: i32,
        replication_id: String,
        offset: u64,
        full: bool,
        received: &[u8],
        data_version: Option<u64>,
        version_since: Option<u64>,
    ) -> PyResult<()> {
        let handshake = Handshake { replication_id, offset, full, data_version, version_since };
        self.core().attach_primary_link(borrow_fd(fd)?, handshake, received).map_err(to_py_err)
    }

    fn set_data_version(&mut self, version: u64, shard_id: &str) -> PyResult<()> {
        self.core().set_data_version(version, shard_id).map_err(to_py_err)
    }

    fn require_full_sync(&mut self) -> PyResult<()> {
        self.core().require_full_sync().map_err(to_py_err)
    }

    fn replication<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        replication::replication_to_dict(py, self.core().core())
    }

    #[getter]
    fn has_events(&mut self) -> bool {
        self.core().has_events()
    }

    fn take_events<'py>(&mut self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        let events = self.core().take_events().into_iter();
        events.map(|event| PyTuple::new(py, replication::event(event))).collect()
    }

    #[pyo3(signature = (in_sync_set, next = None))]
    fn set_in_sync_replicas(&mut self, in_sync_set: Vec<String>, next: Option<Vec<String>>) -> PyResult<()> {
        let copies = InSyncReplicas {
            in_sync_set: Some(replication::run_ids(in_sync_set)),
            next: next.map(replication::run_ids),
        };
        self.core().set_in_sync_replicas(copies).map_err(to_py_err)
    }

    #[pyo3(signature = (run_ids, next = None, *, confirms_all_writes = false))]
    fn set_remote_replicas(
        &mut self,
        run_ids: Vec<String>,
        next: Option<Vec<String>>,
        confirms_all_writes: bool,
    ) -> PyResult<()> {
        let replicas = RemoteReplicas {
            committed: replication::run_ids(run_ids),
            next: replication::run_ids(next.unwrap_or_default()),
            confirms_all_writes,
        };
        self.core().set_remote_replicas(replicas).map_err(to_py_err)
    }

    fn set_last_loss(&mut self, loss_unix_ms: i64, rollback_unix_ms: i64) {
        self.core().set_last_loss(loss_unix_ms, rollback_unix_ms);
    }

    fn is_next_remote_set_confirmed(&mut self) -> bool {
        self.core().is_next_remote_set_confirmed()
    }

    fn is_confirmed_by(&mut self, run_ids: Vec<String>) -> bool {
        self.core().is_confirmed_by(&replication::run_ids(run_ids))
    }

    fn is_replicated(&mut self, offset: u64) -> bool {
        self.core().is_replicated(offset)
    }

    fn rename_command(&mut self, command: &str, name: &[u8]) -> PyResult<()> {
        let commands = &mut self.core().core_mut().server.commands;
        if commands.renamed.get_or_insert_default().rename(commands.registry, command.as_bytes(), name) {
            return Ok(());
        }
        Err(EngineError::new_err(format!("there is no command {command}")))
    }

    fn set_config_file(&mut self, path: String) {
        self.core().core_mut().server.lifecycle.config_file = path;
    }

    fn set_link_error(&mut self, problem: &str) {
        let server = &mut self.core().core_mut().server;
        server.replication.set_link_error(problem, server.now.monotonic_us);
    }

    fn set_failover_state(&mut self, state: String) {
        self.core().core_mut().server.replication.failover_state = state;
    }

    #[pyo3(signature = (reason, *, ends_in_ms = None))]
    fn pause_writes(&mut self, reason: &str, ends_in_ms: Option<u64>) -> PyResult<u64> {
        self.core().pause_writes(replication::parse_write_pause(reason)?, ends_in_ms).map_err(to_py_err)
    }

    fn resume_writes(&mut self, reason: &str) -> PyResult<()> {
        self.core().resume_writes(replication::parse_write_pause(reason)?).map_err(to_py_err)
    }

    #[pyo3(signature = (*, name = None))]
    fn begin_final_save(&mut self, name: Option<&str>) -> PyResult<()> {
        self.core().begin_final_save(name).map_err(to_py_err)
    }

    fn begin_final_rewrite(&mut self) -> PyResult<()> {
        self.core().begin_final_rewrite().map_err(to_py_err)
    }

    fn begin_save_at_aof_end(&mut self, name: &str) -> PyResult<()> {
        self.core().begin_save_at_aof_end(name).map_err(to_py_err)
    }

    fn aof_footprint<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
        aof::footprint(py, self.core().core_mut())
    }

    #[getter]
    fn is_aof_base_missing(&mut self) -> bool {
        self.core().is_aof_base_missing()
    }

    #[getter]
    fn is_rewriting(&mut self) -> bool {
        self.core().is_rewriting()
    }

    #[getter]
    fn is_saving(&mut self) -> bool {
        self.core().is_saving()
    }

    fn end_final_save(&mut self) -> PyResult<bool> {
        self.core().end_final_save().map_err(to_py_err)
    }

    fn stop_listening(&mut self) {
        self.core().stop_listening();
    }

    fn close(&mut self) {
        self.core().close();
    }
}

/// Returns whether [`take_log_lines`] has anything to return.
#[pyfunction]
fn has_log_lines() -> bool {
    pycluster_system::log_lines::has_pending()
}

/// Takes the pending log lines of all engines in this process.
#[pyfunction]
fn take_log_lines() -> Vec<String> {
    pycluster_system::log_lines::take()
}

/// Starts the memory holder process, which briefly keeps this process's memory alive after it exits. Returns
/// the holder's pid.
#[pyfunction]
fn start_memory_holder() -> PyResult<i32> {
    Ok(pycluster_memory::start_memory_holder()?)
}

/// Requests short scheduler time slices, so that the calling thread runs promptly when it is woken.
#[pyfunction]
fn request_short_time_slices() -> PyResult<()> {
    Ok(pycluster_system::scheduling::request_short_time_slice()?)
}

/// Hash slot of a key, by its hash tag when it has one.
#[pyfunction]
fn key_slot(key: &[u8]) -> u16 {
    pycluster_resp::slot::key_slot(key).get()
}

#[pymodule]
fn _engine(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_class::<Engine>()?;
    module.add_class::<ControlRequest>()?;
    module.add_class::<proxy::Proxy>()?;
    module.add_class::<Reply>()?;
    module.add_class::<TlsLink>()?;
    module.add_class::<rdb::RdbKeyCounter>()?;
    module.add_class::<rdb::RdbSplitter>()?;
    module.add("EngineError", module.py().get_type::<EngineError>())?;
    module.add("DirectoryLockedError", module.py().get_type::<DirectoryLockedError>())?;
    module.add_function(wrap_pyfunction!(aof::check_aof, module)?)?;
    module.add_function(wrap_pyfunction!(aof::rdb_position, module)?)?;
    module.add_function(wrap_pyfunction!(rdb::check_rdb, module)?)?;
    module.add_function(wrap_pyfunction!(rdb::search_catalog_commands, module)?)?;
    module.add_function(wrap_pyfunction!(descriptors::node_clients_max, module)?)?;
    module.add_function(wrap_pyfunction!(descriptors::node_file_limit, module)?)?;
    module.add_function(wrap_pyfunction!(descriptors::relay_clients_max, module)?)?;
    module.add_function(wrap_pyfunction!(peer_user::is_tcp_peer_owner, module)?)?;
    module.add_function(wrap_pyfunction!(has_log_lines, module)?)?;
    module.add_function(wrap_pyfunction!(take_log_lines, module)?)?;
    module.add_function(wrap_pyfunction!(settings::settings, module)?)?;
    module.add_function(wrap_pyfunction!(settings::read_setting, module)?)?;
    module.add_function(wrap_pyfunction!(settings::command_names, module)?)?;
    module.add("REDIS_VERSION", REDIS_VERSION.to_string())?;
    module.add("IN_SYNC_LAG_MAX_MS", IN_SYNC_LAG_MAX_MS)?;
    module.add_function(wrap_pyfunction!(start_memory_holder, module)?)?;
    module.add_function(wrap_pyfunction!(request_short_time_slices, module)?)?;
    module.add_function(wrap_pyfunction!(key_slot, module)?)
}
