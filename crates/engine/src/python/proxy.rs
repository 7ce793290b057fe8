//! Python bindings for the proxy.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::time::Duration;

use pycluster_commands::command_tables;
use pycluster_proxy::{self as proxy, NodeRoute, PortOptions, Purpose, RefusedClient};
use pycluster_system::clock::monotonic_us;
use pycluster_system::log_lines;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyDict};

use super::borrow_fd;
use super::settings::{as_slice_pairs, read_settings};

/// Serves one port on native threads.
#[pyclass(module = "pycluster.node._engine")]
pub(super) struct Proxy(proxy::Proxy);

#[pymethods]
impl Proxy {
    #[new]
    #[pyo3(signature = (*, port, sockets, protocol, purpose, database, is_sharded, splits_transactions, timeout_ms, workers))]
    #[expect(clippy::too_many_arguments, reason = "they are keyword arguments in Python")]
    fn new(
        port: u16,
        sockets: Vec<i32>,
        protocol: &str,
        purpose: &str,
        database: usize,
        is_sharded: bool,
        splits_transactions: bool,
        timeout_ms: u32,
        workers: usize,
    ) -> PyResult<Self> {
        if !matches!(protocol, "redis" | "memcached") {
            return Err(PyValueError::new_err(format!("unknown protocol: {protocol}")));
        }
        let purpose = match purpose {
            "general" => Purpose::General,
            "redis" => Purpose::Redis,
            "cache" => Purpose::Cache,
            _ => return Err(PyValueError::new_err(format!("unknown purpose: {purpose}"))),
        };
        let (is_memcached, timeout_us) = (protocol == "memcached", 1_000 * u64::from(timeout_ms));
        let options = PortOptions {
            port,
            is_memcached,
            purpose,
            database,
            is_sharded,
            splits_transactions,
            timeout_us,
            workers,
            commands: command_tables(),
        };
        let listeners = sockets.into_iter().map(duplicate);
        Ok(Self(proxy::Proxy::new(options, listeners.collect::<PyResult<_>>()?)?))
    }

    #[pyo3(signature = (settings, *, secret))]
    fn configure(&self, settings: &Bound<'_, PyAny>, secret: &str) -> PyResult<()> {
        self.0
            .configure(as_slice_pairs(&read_settings(settings)?), secret.as_bytes())
            .map_err(PyValueError::new_err)
    }

    fn set_nodes(&self, nodes: Vec<Bound<'_, PyAny>>) -> PyResult<()> {
        self.0.set_nodes(nodes.iter().map(read_node).collect::<PyResult<_>>()?);
        Ok(())
    }

    fn expect_clients(&self, count: usize) {
        self.0.expect_clients(count);
    }

    fn stop_admitting(&self) {
        self.0.stop_admitting();
    }

    fn start(&mut self, predecessor: Option<i32>) -> PyResult<()> {
        Ok(self.0.start(predecessor.map(duplicate).transpose()?)?)
    }

    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let stats = self.0.stats().into_py_dict(py)?;
        if let Some(age_s) = self.0.rejection_age_s() {
            stats.set_item("rejection_age_s", age_s)?;
        }
        if let Some(clients) = self.0.refused_clients() {
            let clients = clients.into_iter().map(|client| describe_refused_client(py, client));
            stats.set_item("refused_clients", clients.collect::<PyResult<Vec<_>>>()?)?;
        }
        Ok(stats)
    }

    fn drain(&self, py: Python<'_>, timeout_s: f64, successor: Option<i32>) -> PyResult<u64> {
        let timeout = Duration::try_from_secs_f64(timeout_s)
            .map_err(|error| PyValueError::new_err(error.to_string()))?;
        let successor = successor.map(duplicate).transpose().unwrap_or_else(|error| {
            log_lines::add(&format!("cannot pass on the clients, so they are drained: {error}"));
            None
        });
        Ok(py.detach(|| self.0.drain(timeout, successor)))
    }

    #[getter]
    fn requests(&self) -> u64 {
        self.0.requests()
    }

    #[getter]
    fn thread_ids(&self) -> Vec<i32> {
        self.0.thread_ids()
    }

    #[getter]
    fn is_stalled(&self) -> bool {
        self.0.is_stalled()
    }

    #[getter]
    fn failure(&self) -> Option<String> {
        self.0.failure()
    }
}

fn describe_refused_client(py: Python<'_>, client: RefusedClient) -> PyResult<Bound<'_, PyDict>> {
    let fields =
        [("address", client.address), ("name", client.name), ("library", client.library)].into_py_dict(py)?;
    fields.set_item("command", client.command)?;
    fields.set_item("count", client.count)?;
    fields.set_item("is_queue", client.is_queue)?;
    fields.set_item("age_s", monotonic_us().saturating_sub(client.latest_us) / 1_000_000)?;
    Ok(fields)
}

fn duplicate(fd: i32) -> PyResult<OwnedFd> {
    Ok(borrow_fd(fd)?.try_clone_to_owned()?)
}

fn read_node(node: &Bound<'_, PyAny>) -> PyResult<NodeRoute> {
    let text = |name| node.get_item(name)?.extract::<String>();
    let ip: IpAddr =
        text("ip")?.parse().map_err(|_| PyValueError::new_err("a node's ip is not an IP address"))?;
    Ok(NodeRoute {
        shard: text("shard")?,
        run_id: text("run_id")?,
        host: text("host")?,
        address: SocketAddr::new(ip, node.get_item("port")?.extract()?),
        unix_socket: text("unix_socket")?,
        is_primary: node.get_item("is_primary")?.extract()?,
        is_available: node.get_item("is_available")?.extract()?,
        slots: node.get_item("slots")?.extract()?,
    })
}
