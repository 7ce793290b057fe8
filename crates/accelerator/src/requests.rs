//! The storage of requests, and the encoding of a pipeline's requests.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyDict, PyInt, PyString, PyTuple};
use pyo3::{PyTraverseError, PyVisit};

use crate::chunks::{Args, Command};
use crate::commands::PackedCommands;
use crate::encoding::push_argument;
use crate::slots::key_slot;
use crate::{Object, Stop, or_pure};

/// The base class of `Request`. A Python class takes longer to construct, and [`pack_requests`] would
/// need ten attribute lookups per request. Like the pure-Python class, it does not check the fields' types.
///
/// A field that has its default value is `None`, which saves its reference counting.
#[pyclass(subclass, generic, set_all, module = "pycluster.client.protocol.accelerator._native")]
#[derive(Default)]
pub struct RequestFields {
    #[pyo3(get)]
    args: Field,
    #[pyo3(get)]
    key: Field,
    #[pyo3(get)]
    access: Field,
    #[pyo3(get)]
    decode: Field,
    binary: Field,
    prelude: Field,
    block_ms: Field,
    #[pyo3(get)]
    noscript_fallback: Field,
    #[pyo3(get)]
    use_token: Field,
    spans_shards: Field,
}

const COMMAND_TABLE: &str = "pycluster.client.protocol.command_table";

type Field = Option<Py<PyAny>>;

#[pymethods]
impl RequestFields {
    #[new]
    #[pyo3(signature = (
        args, key, access, decode=None, binary=None, prelude=None, block_ms=None, noscript_fallback=None,
        use_token=None, spans_shards=None,
    ))]
    #[expect(clippy::too_many_arguments, reason = "one argument per field")]
    fn new(
        args: Field,
        key: Field,
        access: Field,
        decode: Field,
        binary: Field,
        prelude: Field,
        block_ms: Field,
        noscript_fallback: Field,
        use_token: Field,
        spans_shards: Field,
    ) -> Self {
        Self {
            args,
            key,
            access,
            decode,
            binary,
            prelude,
            block_ms,
            noscript_fallback,
            use_token,
            spans_shards,
        }
    }

    #[getter]
    fn binary<'py>(&self, py: Python<'py>) -> Object<'py> {
        value_or(&self.binary, PyBool::new(py, false).to_owned())
    }

    #[getter]
    fn prelude<'py>(&self, py: Python<'py>) -> Object<'py> {
        value_or(&self.prelude, PyTuple::empty(py))
    }

    #[getter]
    fn block_ms<'py>(&self, py: Python<'py>) -> Object<'py> {
        value_or(&self.block_ms, PyInt::new(py, 0))
    }

    #[getter]
    fn spans_shards<'py>(&self, py: Python<'py>) -> Object<'py> {
        value_or(&self.spans_shards, PyBool::new(py, false).to_owned())
    }

    #[pyo3(signature = (covers_overwrites=false))]
    fn needs_token(&self, py: Python<'_>, covers_overwrites: bool) -> PyResult<bool> {
        static WRITE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let wanted = match &self.use_token {
            Some(use_token) => use_token.is_truthy(py)?,
            None => self.has_access(WRITE.import(py, COMMAND_TABLE, "WRITE")?),
        };
        Ok(if wanted { self.key.is_some() } else { covers_overwrites && self.is_overwrite(py)? })
    }

    fn is_overwrite(&self, py: Python<'_>) -> PyResult<bool> {
        static IDEMPOTENT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        static OVERWRITING: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        if !(self.has_access(IDEMPOTENT.import(py, COMMAND_TABLE, "IDEMPOTENT")?) && self.allows_token(py)?) {
            return Ok(false);
        }
        let args = value_or(&self.args, PyTuple::empty(py));
        let name = match args.get_item(0)?.cast_exact::<PyString>() {
            Ok(name) => name.call_method0(intern!(py, "upper"))?,
            Err(_) => py.import(COMMAND_TABLE)?.call_method1("command_name", (args,))?,
        };
        OVERWRITING.import(py, COMMAND_TABLE, "OVERWRITING_COMMANDS")?.contains(name)
    }

    pub fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.fields().into_iter().try_for_each(|field| visit.call(field))
    }

    fn __clear__(&mut self) {
        *self = Self::default();
    }
}

impl RequestFields {
    /// Returns the fields in the order of the constructor's parameters.
    fn fields(&self) -> [&Field; 10] {
        [
            &self.args,
            &self.key,
            &self.access,
            &self.decode,
            &self.binary,
            &self.prelude,
            &self.block_ms,
            &self.noscript_fallback,
            &self.use_token,
            &self.spans_shards,
        ]
    }

    /// Returns a copy that is not a Python object.
    pub fn copy(&self, py: Python<'_>) -> Self {
        let [
            args,
            key,
            access,
            decode,
            binary,
            prelude,
            block_ms,
            noscript_fallback,
            use_token,
            spans_shards,
        ] = self.fields().map(|field| field.as_ref().map(|value| value.clone_ref(py)));
        Self {
            args,
            key,
            access,
            decode,
            binary,
            prelude,
            block_ms,
            noscript_fallback,
            use_token,
            spans_shards,
        }
    }

    /// Constructs an instance of `request_type` with these fields.
    pub fn to_request<'py>(&self, request_type: &Object<'py>) -> PyResult<Object<'py>> {
        request_type.call1(PyTuple::new(request_type.py(), self.fields())?)
    }

    /// Returns `args`, `key` and `binary`. A blocking command is unsupported, because it uses another pool.
    pub(crate) fn wire_fields<'py>(
        &self,
        py: Python<'py>,
    ) -> Result<(Object<'py>, Option<Object<'py>>, bool), Stop> {
        if is_true(py, &self.block_ms)? {
            return Err(Stop::Unsupported);
        }
        let bind = |field: &Field| field.as_ref().map(|value| value.bind(py).clone());
        Ok((bind(&self.args).ok_or(Stop::Unsupported)?, bind(&self.key), is_true(py, &self.binary)?))
    }

    /// Converts a request that goes to the primary of its key, and has no decoder or script digest.
    pub(crate) fn to_command<'py>(
        &self,
        py: Python<'py>,
        covers_overwrites: bool,
    ) -> Result<Command<'py>, Stop> {
        if self.decode.is_some() || self.noscript_fallback.is_some() || self.is_read(py)? {
            return Err(Stop::Unsupported);
        }
        let (args, key, binary) = self.wire_fields(py)?;
        Ok(Command {
            args: Args::Tuple(args.cast_exact::<PyTuple>()?.clone()),
            key: key.ok_or(Stop::Unsupported)?,
            binary,
            needs_token: self.needs_token(py, covers_overwrites)?,
            is_token_eligible: self.allows_token(py)?,
        })
    }

    fn is_read(&self, py: Python<'_>) -> PyResult<bool> {
        static READ: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        Ok(self.has_access(READ.import(py, COMMAND_TABLE, "READ")?))
    }

    fn has_access(&self, access: &Object<'_>) -> bool {
        self.access.as_ref().is_some_and(|own| own.is(access))
    }

    fn allows_token(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.key.is_some() && (self.use_token.is_none() || is_true(py, &self.use_token)?))
    }

    /// Appends the encoded command to `commands`.
    fn pack_into(&self, py: Python<'_>, commands: &mut PackedCommands) -> Result<(), Stop> {
        let args = self.args.as_ref().ok_or(Stop::Unsupported)?.bind(py).cast_exact::<PyTuple>()?;
        let slot = self.key.as_ref().map(|key| key_slot(key.bind(py))).transpose()?;
        commands.push(slot, args.len(), |buffer| {
            args.iter_borrowed().try_for_each(|argument| push_argument(buffer, &argument))
        })
    }

    /// Returns whether the request is one non-blocking command for one shard.
    fn is_simple(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(!(is_true(py, &self.prelude)?
            || is_true(py, &self.block_ms)?
            || self.noscript_fallback.is_some()
            || is_true(py, &self.spans_shards)?))
    }
}

fn value_or<'py, T>(field: &Field, default: Bound<'py, T>) -> Object<'py> {
    let py = default.py();
    field.as_ref().map_or_else(|| default.into_any(), |value| value.bind(py).clone())
}

fn is_true(py: Python<'_>, field: &Field) -> PyResult<bool> {
    field.as_ref().map_or(Ok(false), |value| value.is_truthy(py))
}

/// `PackedRequests` of the package `pure`.
pub(crate) type PackedRequests<'py> = (PackedCommands, Vec<usize>, Bound<'py, PyDict>, usize);

/// Encodes requests. Returns `None` unless all are simple.
pub(crate) fn pack_requests<'py>(
    py: Python<'py>,
    requests: &[RequestFields],
) -> Result<Option<PackedRequests<'py>>, Stop> {
    let mut commands = PackedCommands::with_capacity(requests.len());
    let (mut binary, decoders, mut token_count) = (Vec::new(), PyDict::new(py), 0);
    for (position, request) in requests.iter().enumerate() {
        if !request.is_simple(py)? {
            return Ok(None);
        }
        request.pack_into(py, &mut commands)?;
        if is_true(py, &request.binary)? {
            binary.push(position);
        }
        if let Some(decode) = &request.decode {
            decoders.set_item(position, decode)?;
        }
        token_count += usize::from(request.needs_token(py, false)?);
    }
    Ok(Some((commands, binary, decoders, token_count)))
}

#[pyfunction]
pub(crate) fn pack_chunk<'py>(requests: &Object<'py>, bytes_max: usize) -> PyResult<Object<'py>> {
    let py = requests.py();
    let fast = || {
        let mut commands = PackedCommands::with_capacity(requests.len()?);
        let (mut token_count, mut is_plain, mut eligible) = (0, true, Some(Vec::new()));
        for (position, request) in requests.try_iter()?.enumerate() {
            let request = request?;
            let request = request.cast::<RequestFields>()?.borrow();
            request.pack_into(py, &mut commands)?;
            token_count += usize::from(request.needs_token(py, false)?);
            is_plain &= request.decode.is_none() && request.noscript_fallback.is_none();
            if request.allows_token(py)? {
                if request.is_read(py)? {
                    eligible = None;
                } else if let Some(positions) = &mut eligible {
                    positions.push(position);
                }
            }
            if commands.byte_count() >= bytes_max {
                break;
            }
        }
        Ok((commands, token_count, eligible, is_plain))
    };
    or_pure(py, fast(), "pack_chunk", (requests, bytes_max))
}
