//! The commands that a pipeline has queued, and the handles to their results.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyList, PyString};
use pyo3::{IntoPyObjectExt, PyTraverseError, PyVisit, intern};

use crate::requests::{RequestFields, pack_requests};
use crate::{Object, PURE, Stop};

pyo3::import_exception!(pycluster.client.errors, PipelineFullError);

/// A bounded list of operations.
///
/// While it holds only requests, it copies their fields and lets the objects be freed at once. That saves the
/// garbage collector from traversing an object per command.
#[pyclass(module = "pycluster.client.protocol.accelerator._native")]
pub struct CommandList {
    depth_max: Py<PyAny>,
    /// `depth_max` as a number. A limit that is too large to convert is never reached.
    length_max: f64,
    request_type: Py<PyAny>,
    #[pyo3(get)]
    pipeline: Option<Py<PyAny>>,
    #[pyo3(get)]
    outcomes: Py<PyList>,
    /// The operations, until they are needed as Python objects.
    requests: Vec<RequestFields>,
    /// The operations from then on.
    operations: Option<Py<PyList>>,
    /// The targets of the handles that may still exist.
    handles: Vec<Weak<Mutex<Target>>>,
}

#[pymethods]
impl CommandList {
    #[new]
    fn new(depth_max: Object<'_>, pipeline: Option<Py<PyAny>>, request_type: Py<PyAny>) -> Self {
        Self {
            length_max: depth_max.extract().unwrap_or(f64::INFINITY),
            outcomes: PyList::empty(depth_max.py()).unbind(),
            depth_max: depth_max.unbind(),
            request_type,
            pipeline,
            requests: Vec::new(),
            operations: None,
            handles: Vec::new(),
        }
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.operations.as_ref().map_or(self.requests.len(), |operations| operations.bind(py).len())
    }

    #[getter]
    fn operations<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        if let Some(operations) = &self.operations {
            return Ok(operations.bind(py).clone());
        }
        let operations = PyList::empty(py);
        for request in &self.requests {
            operations.append(request.to_request(self.request_type.bind(py))?)?;
        }
        (self.requests, self.operations) = (Vec::new(), Some(operations.clone().unbind()));
        Ok(operations)
    }

    fn add(this: Bound<'_, Self>, operation: &Object<'_>) -> PyResult<Queued> {
        let (py, mut list) = (this.py(), this.try_borrow_mut()?);
        let position = list.__len__(py);
        if position as f64 >= list.length_max {
            return Err(PipelineFullError::new_err((list.depth_max.clone_ref(py),)));
        }
        if list.operations.is_none()
            && operation.get_type_ptr().cast() == list.request_type.as_ptr()
            && let Ok(request) = operation.cast::<RequestFields>()
        {
            list.requests.push(request.try_borrow()?.copy(py));
        } else {
            list.operations(py)?.append(operation)?;
        }
        // Most callers have already discarded the previous handle.
        list.handles.pop_if(|handle| handle.strong_count() == 0);
        let target = Arc::new(Mutex::new(Target { commands: this.clone().unbind(), position }));
        list.handles.push(Arc::downgrade(&target));
        Ok(Queued { target })
    }

    fn detach_handles(this: &Bound<'_, Self>) -> PyResult<()> {
        let py = this.py();
        let handles = std::mem::take(&mut this.try_borrow_mut()?.handles);
        for target in handles.iter().filter_map(Weak::upgrade) {
            let position = lock(&target).position;
            let commands = Py::new(py, this.try_borrow()?.extract_one(py, position))?;
            // The caller's reference keeps the old list alive, so no finalizer runs under the lock.
            *lock(&target) = Target { commands, position: 0 };
        }
        Ok(())
    }

    fn pack<'py>(this: &Bound<'py, Self>) -> PyResult<Object<'py>> {
        let py = this.py();
        if let list = this.try_borrow()?
            && list.operations.is_none()
        {
            match pack_requests(py, &list.requests) {
                Ok(packed) => return packed.into_bound_py_any(py),
                Err(Stop::Raised(error)) => return Err(error),
                Err(Stop::Unsupported) => {}
            }
        }
        let operations = this.try_borrow_mut()?.operations(py)?;
        let request_type = this.try_borrow()?.request_type.clone_ref(py);
        py.import(PURE)?.getattr("requests")?.call_method1("pack_requests", (operations, request_type))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.depth_max)?;
        visit.call(&self.request_type)?;
        visit.call(&self.pipeline)?;
        visit.call(&self.outcomes)?;
        visit.call(&self.operations)?;
        self.requests.iter().try_for_each(|request| request.__traverse__(visit))
    }

    fn __clear__(&mut self) {
        (self.pipeline, self.requests) = (None, Vec::new());
    }
}

impl CommandList {
    /// Returns the operation at `position`, without constructing the other operations.
    fn operation_at<'py>(&self, py: Python<'py>, position: usize) -> PyResult<Object<'py>> {
        match (&self.operations, self.requests.get(position)) {
            (Some(operations), _) => operations.bind(py).get_item(position),
            (None, Some(request)) => request.to_request(self.request_type.bind(py)),
            // The garbage collector has cleared the list.
            (None, None) => Ok(py.None().into_bound(py)),
        }
    }

    /// Returns a list of only the operation at `position` and its outcome.
    fn extract_one(&self, py: Python<'_>, position: usize) -> Self {
        let slice = |list: &Py<PyList>| list.bind(py).get_slice(position, position + 1).unbind();
        Self {
            depth_max: self.depth_max.clone_ref(py),
            length_max: self.length_max,
            request_type: self.request_type.clone_ref(py),
            pipeline: self.pipeline.as_ref().map(|pipeline| pipeline.clone_ref(py)),
            outcomes: slice(&self.outcomes),
            requests: self.requests.get(position).map(|request| request.copy(py)).into_iter().collect(),
            operations: self.operations.as_ref().map(slice),
            handles: Vec::new(),
        }
    }
}

/// The command that a handle refers to. The handle owns this value, and the list can redirect it.
struct Target {
    commands: Py<CommandList>,
    position: usize,
}

fn lock(target: &Mutex<Target>) -> MutexGuard<'_, Target> {
    target.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A handle to the future result of a queued command.
///
/// Commands can be chained: calling a command on a handle forwards it to the pipeline.
#[pyclass(frozen, generic, weakref, module = "pycluster.client.protocol.accelerator._native")]
pub struct Queued {
    target: Arc<Mutex<Target>>,
}

// Only the construction of a handle and a successful `result` are native. Other uses delegate to a twin.
#[pymethods]
impl Queued {
    /// Return the result or raise the command's error. Raises NotExecutedError before the pipeline has run.
    fn result<'py>(&self, py: Python<'py>) -> PyResult<Object<'py>> {
        static UNANSWERED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let Target { commands, position } = self.target(py);
        let outcomes = commands.try_borrow(py)?.outcomes.bind(py).clone();
        let unanswered = UNANSWERED.import(py, "pycluster.client.protocol.resp", "UNANSWERED")?;
        if position < outcomes.len()
            && let outcome = outcomes.get_item(position)?
            && !(outcome.is(unanswered) || outcome.is_instance_of::<PyException>())
        {
            return Ok(outcome);
        }
        self.twin(py)?.call_method0(intern!(py, "result"))
    }

    fn __getattr__<'py>(&self, name: &Bound<'py, PyString>) -> PyResult<Object<'py>> {
        self.twin(name.py())?.getattr(name)
    }

    fn __copy__(this: Py<Self>) -> Py<Self> {
        this
    }

    fn __await__<'py>(this: &Bound<'py, Self>) -> PyResult<Object<'py>> {
        static COMPLETED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        COMPLETED
            .import(this.py(), "pycluster.client.protocol.accelerator.pure.queue", "completed")?
            .call1((this,))
    }

    fn __repr__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyString>> {
        self.twin(py)?.repr()
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&lock(&self.target).commands)
    }
}

impl Queued {
    fn target(&self, py: Python<'_>) -> Target {
        let target = lock(&self.target);
        Target { commands: target.commands.clone_ref(py), position: target.position }
    }

    fn twin<'py>(&self, py: Python<'py>) -> PyResult<Object<'py>> {
        static QUEUED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let twin = QUEUED.import(py, PURE, "Queued")?.call0()?;
        let Target { commands, position } = self.target(py);
        let commands = commands.try_borrow(py)?;
        twin.setattr(intern!(py, "_pipeline"), &commands.pipeline)?;
        twin.setattr(intern!(py, "_operation"), commands.operation_at(py, position)?)?;
        twin.setattr(intern!(py, "_outcomes"), &commands.outcomes)?;
        twin.setattr(intern!(py, "_position"), position)?;
        Ok(twin)
    }
}
