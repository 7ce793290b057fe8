//! The Python binding: keyword settings in, a dictionary out. Documented in `bench/_loadgen.pyi`.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use pyo3::exceptions::{PyConnectionError, PyOSError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};

use crate::config::{Config, KeyDistribution, Pace, Protocol, RunLength, Topology};
use crate::driver;
use crate::error::RunError;
use crate::floor::serve_fixed_reply;
use crate::report::{LatencySummary, Report};

#[pymodule]
#[pyo3(name = "_loadgen")]
mod loadgen {
    #[pymodule_export]
    use super::{Load, run, serve_floor};
}

/// Connects and runs the load once.
#[pyfunction]
#[pyo3(signature = (*args, **settings))]
fn run<'py>(
    args: &Bound<'py, PyTuple>,
    settings: Option<&Bound<'py, PyDict>>,
) -> PyResult<Bound<'py, PyAny>> {
    args.py().get_type::<Load>().call(args, settings)?.call_method0("run")
}

/// Runs the floor server on a loopback port until the process is terminated.
#[pyfunction]
fn serve_floor(py: Python<'_>, port: u16, reply: &[u8]) -> PyResult<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    match py.detach(|| serve_fixed_reply(&listener, reply))? {}
}

/// A load with established connections.
#[pyclass]
struct Load(driver::Load);

#[pymethods]
impl Load {
    #[new]
    #[pyo3(signature = (
    host, port, *, rate=None, pipeline=1, connections=50, ops=None, duration_s=None, warmup_s=0.0, keys=100_000,
    key_size=16, value_size=100, reads=10, writes=1, distribution="uniform", zipf_exponent=0.99, expire_s=None,
    cluster=None, spin=false, lag_max_s=1.0, seed=1, username=None, password=None, protocol="redis",
))]
    // Python callers pass one keyword per setting. A struct would only move the list elsewhere.
    #[allow(clippy::too_many_arguments)]
    fn new(
        py: Python<'_>,
        host: String,
        port: u16,
        rate: Option<f64>,
        pipeline: u32,
        connections: u32,
        ops: Option<u64>,
        duration_s: Option<f64>,
        warmup_s: f64,
        keys: u64,
        key_size: usize,
        value_size: usize,
        reads: u32,
        writes: u32,
        distribution: &str,
        zipf_exponent: f64,
        expire_s: Option<u32>,
        cluster: Option<bool>,
        spin: bool,
        lag_max_s: f64,
        seed: u64,
        username: Option<String>,
        password: Option<String>,
        protocol: &str,
    ) -> PyResult<Self> {
        let config = Config {
            auth_command: encode_auth(username.as_deref(), password.as_deref()),
            protocol: match protocol {
                "redis" => Protocol::Redis,
                "memcached" => Protocol::Memcached,
                "memcached-meta" => Protocol::MemcachedMeta,
                _ => {
                    return Err(PyValueError::new_err("protocol must be redis, memcached or memcached-meta"));
                }
            },
            topology: match cluster {
                None if protocol != "redis" => Topology::Single,
                None => Topology::Auto,
                Some(true) => Topology::Cluster,
                Some(false) => Topology::Single,
            },
            connections,
            pace: rate.map_or(Pace::Closed { pipeline }, |rate_per_s| Pace::Open { rate_per_s }),
            length: match (ops, duration_s) {
                (Some(ops), None) => RunLength::Ops(ops),
                (None, Some(duration_s)) => RunLength::Time(seconds("duration_s", duration_s)?),
                _ => return Err(PyValueError::new_err("exactly one of ops and duration_s is required")),
            },
            warmup: seconds("warmup_s", warmup_s)?,
            key_count: keys,
            key_size,
            value_size,
            reads,
            writes,
            key_distribution: match distribution {
                "uniform" => KeyDistribution::Uniform,
                "zipf" => KeyDistribution::Zipf { exponent: zipf_exponent },
                "sequential" => KeyDistribution::Sequential,
                _ => {
                    return Err(PyValueError::new_err("distribution must be uniform, zipf or sequential"));
                }
            },
            expire_s,
            spin,
            lag_max: seconds("lag_max_s", lag_max_s)?,
            seed,
            ..Config::new(host, port)
        };
        py.detach(|| driver::Load::connect(&config)).map(Load).map_err(to_py_err)
    }

    /// Runs the load once.
    fn run(&mut self, py: Python<'_>) -> PyResult<Py<PyDict>> {
        // Ctrl-C stops the run. The pending exception is raised after it has stopped.
        let mut signal = None;
        let mut should_stop = || match Python::attach(|py| py.check_signals()) {
            Ok(()) => false,
            Err(error) => {
                signal = Some(error);
                true
            }
        };
        let result = py.detach(|| self.0.run_until(&mut should_stop));
        match signal {
            Some(error) => Err(error),
            None => to_dict(py, &result.map_err(to_py_err)?).map(Bound::unbind),
        }
    }
}

/// Encodes the AUTH command. Returns no bytes if there is no password.
fn encode_auth(username: Option<&str>, password: Option<&str>) -> Vec<u8> {
    let Some(password) = password else {
        return Vec::new();
    };
    let words: Vec<&str> = ["AUTH"].into_iter().chain(username).chain([password]).collect();
    let encoded_args = words.iter().map(|arg| format!("${}\r\n{arg}\r\n", arg.len()));
    format!("*{}\r\n{}", words.len(), encoded_args.collect::<String>()).into_bytes()
}

fn seconds(name: &str, value: f64) -> PyResult<Duration> {
    Duration::try_from_secs_f64(value).map_err(|error| PyValueError::new_err(format!("{name}: {error}")))
}

fn to_py_err(error: RunError) -> PyErr {
    let text = error.to_string();
    match error {
        RunError::Config(_) => PyValueError::new_err(text),
        RunError::Connect { .. } | RunError::Login { .. } | RunError::NoCluster { .. } => {
            PyConnectionError::new_err(text)
        }
        RunError::System(_) => PyOSError::new_err(text),
    }
}

fn to_dict<'py>(py: Python<'py>, report: &Report) -> PyResult<Bound<'py, PyDict>> {
    let dict = PyDict::new(py);
    dict.set_item("elapsed_s", report.elapsed_s)?;
    dict.set_item("ops", report.ops)?;
    dict.set_item("ops_done", report.ops_done)?;
    dict.set_item("rate_per_s", report.rate_per_s)?;
    dict.set_item("hits", report.hits)?;
    dict.set_item("misses", report.misses)?;
    dict.set_item("errors", &report.errors)?;
    dict.set_item("ops_shed", report.ops_shed)?;
    dict.set_item("saturated", report.saturated)?;
    dict.set_item("redirects", report.redirects)?;
    dict.set_item("refreshes", report.refreshes)?;
    dict.set_item("connections_lost", report.connections_lost)?;
    dict.set_item("latency", summary_to_dict(py, &report.latency)?)?;
    dict.set_item("read_latency", summary_to_dict(py, &report.read_latency)?)?;
    dict.set_item("write_latency", summary_to_dict(py, &report.write_latency)?)?;
    dict.set_item("lateness", summary_to_dict(py, &report.lateness)?)?;
    dict.set_item("cpu_s", report.cpu_s)?;
    dict.set_item("primaries", report.primaries)?;
    Ok(dict)
}

fn summary_to_dict<'py>(py: Python<'py>, summary: &LatencySummary) -> PyResult<Bound<'py, PyDict>> {
    let dict = PyDict::new(py);
    dict.set_item("count", summary.count)?;
    dict.set_item("min_us", summary.min_us)?;
    dict.set_item("mean_us", summary.mean_us)?;
    dict.set_item("p50_us", summary.p50_us)?;
    dict.set_item("p90_us", summary.p90_us)?;
    dict.set_item("p99_us", summary.p99_us)?;
    dict.set_item("p999_us", summary.p999_us)?;
    dict.set_item("p9999_us", summary.p9999_us)?;
    dict.set_item("max_us", summary.max_us)?;
    Ok(dict)
}
