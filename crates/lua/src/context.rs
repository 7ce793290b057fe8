//! State shared between the host and the Rust functions that Lua calls.

use std::cell::{Cell, RefCell};
use std::ptr::NonNull;

use corosensei::Yielder;
use pycluster_resp::{ArgsBuilder, Reply};

use super::library::JsonOptions;
use super::memory::MemoryAccount;
use super::random::Random;
use super::registration::Registration;

/// A buffer that grew beyond this size is freed instead of being reused by the next script.
const RETAINED_BUFFER_BYTES_MAX: usize = 64 << 10;

/// The reason why a script returned control to the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum YieldReason {
    /// The script requests a command and waits for its reply.
    Call,
    /// The script requests an ACL check of a command. The reply is 1, 0 or an error.
    AclCheck,
    /// The script polls the checkpoint in its only argument. The reply is the checkpoint to poll next, or null.
    Checkpoint,
    /// The script requests the times of the shard's last data loss. The reply is an array of two integers.
    LastLoss,
    /// The script's reply must wait like that of a deletion. The reply is null.
    AwaitDeletion,
    /// The script checks whether the node is a cache with the default persistence. The reply is 1 or null.
    IsDefaultCache,
    /// The script has used up its time slice.
    SliceExpired,
    /// The script has finished.
    Done,
}

/// The data shared between a Lua state and its owner.
#[derive(Debug)]
pub(crate) struct Context {
    pub memory: MemoryAccount,
    /// The yielder of the coroutine that runs scripts. It is set when the coroutine starts.
    pub(crate) yielder: Cell<Option<NonNull<Yielder<(), YieldReason>>>>,
    /// The arguments of the command that the script requests.
    pub args: RefCell<ArgsBuilder>,
    /// The reply to that command.
    pub reply: RefCell<Reply>,
    /// The start of the current time slice in ticks, and its length in microseconds.
    pub(crate) time_slice: Cell<(u64, f64)>,
    /// Whether the effects of the script's commands are replicated.
    pub is_replicated: Cell<bool>,
    /// Whether the script has called `server.await_replica`.
    pub(crate) awaits_replica: Cell<bool>,
    /// The error with which to abort the script, if it is being killed.
    pub(crate) abort_error: Cell<Option<&'static str>>,
    /// The current `cjson` options.
    pub json: Cell<JsonOptions>,
    /// The functions registered by the library that is being loaded.
    pub registrations: RefCell<Vec<Registration>>,
    /// The minimum level of the messages that `server.log` writes.
    pub log_level: Cell<f64>,
    pub random: Cell<Random>,
    /// Whether the last script ended with an error.
    pub has_failed: Cell<bool>,
}

impl Context {
    /// Frees the argument and reply buffers if a large request or reply has made them grow.
    pub(crate) fn release_large_buffers(&self) {
        if self.reply.borrow().queue.owned_bytes() > RETAINED_BUFFER_BYTES_MAX {
            self.reply.borrow_mut().queue.clear();
        }
        if self.args.borrow().capacity_bytes() > RETAINED_BUFFER_BYTES_MAX {
            self.args.take();
        }
    }

    /// Creates the context for a Lua state with a memory limit of `limit_bytes`.
    pub(crate) fn new(limit_bytes: usize) -> Self {
        Self {
            memory: MemoryAccount::new(limit_bytes),
            yielder: Cell::new(None),
            args: RefCell::default(),
            reply: RefCell::default(),
            time_slice: Cell::new((0, 0.0)),
            is_replicated: Cell::new(true),
            awaits_replica: Cell::new(false),
            abort_error: Cell::new(None),
            json: Cell::default(),
            registrations: RefCell::default(),
            log_level: Cell::new(0.0),
            random: Cell::default(),
            has_failed: Cell::new(false),
        }
    }

    /// Suspends the script's coroutine until the host resumes it. Returns false if the coroutine has not
    /// started.
    #[inline]
    pub(crate) fn suspend(&self, step: YieldReason) -> bool {
        let Some(yielder) = self.yielder.get() else { return false };
        let was_unlimited = self.memory.set_unlimited(true);
        // SAFETY: the coroutine's body stores this pointer and never returns, so the yielder stays valid
        // until the `Interpreter` is dropped. Scripts only run inside that coroutine, so this call is made on
        // its stack.
        unsafe { yielder.as_ref() }.suspend(step);
        self.memory.set_unlimited(was_unlimited);
        true
    }
}
