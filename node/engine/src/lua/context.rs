//! What functions that Lua calls find besides their arguments.

use std::cell::{Cell, RefCell};
use std::ptr::NonNull;

use corosensei::Yielder;

use super::library::JsonOptions;
use super::memory::Memory;
use super::random::Random;
use super::registration::Registration;
use crate::resp::{Reply, Words};

/// A larger buffer is not kept for the next script.
const BUFFER_KEPT_BYTES_MAX: usize = 64 << 10;

/// Why a script is not running at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It wants a command to be run, and then its reply.
    Call,
    /// It asks whether its client may run a command: the reply is 1, 0 or an error.
    Permission,
    /// It has had its time.
    Slice,
    /// It is over.
    Done,
}

/// What a state of Lua's and its owner share.
#[derive(Debug)]
pub struct Context {
    pub memory: Memory,
    /// The way out of the script's stack, while one runs.
    pub yielder: Cell<Option<NonNull<Yielder<(), Step>>>>,
    /// The command that the script wants to be run.
    pub words: RefCell<Words>,
    /// What that command has answered.
    pub reply: RefCell<Reply>,
    /// When the script's present slice of time began, in ticks, and how long it is.
    pub slice: Cell<(u64, f64)>,
    /// Whether what commands change is replicated.
    pub is_replicated: Cell<bool>,
    /// Set when the script is to end: the error that it gets.
    pub end: Cell<Option<&'static str>>,
    /// What `cjson` has been told.
    pub json: Cell<JsonOptions>,
    /// What a library that is being loaded has registered.
    pub registrations: RefCell<Vec<Registration>>,
    /// What `server.log` writes: lines of this level and above.
    pub log_level: Cell<f64>,
    pub random: Cell<Random>,
    /// The last script has ended with an error.
    pub has_failed: Cell<bool>,
}

impl Context {
    /// Free the buffers of the script's commands if a long request or reply has made them grow.
    pub fn release_large_buffers(&self) {
        if self.reply.borrow().queue.owned_bytes() > BUFFER_KEPT_BYTES_MAX {
            self.reply.borrow_mut().queue.clear();
        }
        if self.words.borrow().capacity_bytes() > BUFFER_KEPT_BYTES_MAX {
            self.words.take();
        }
    }

    /// The context of a state that may use so much memory.
    pub fn new(limit_bytes: usize) -> Self {
        Self {
            memory: Memory::new(limit_bytes),
            yielder: Cell::new(None),
            words: RefCell::default(),
            reply: RefCell::default(),
            slice: Cell::new((0, 0.0)),
            is_replicated: Cell::new(true),
            end: Cell::new(None),
            json: Cell::default(),
            registrations: RefCell::default(),
            log_level: Cell::new(0.0),
            random: Cell::default(),
            has_failed: Cell::new(false),
        }
    }

    /// Leave the script's stack, until its owner lets it go on. False if there is nobody to leave it for.
    #[inline]
    pub fn leave(&self, step: Step) -> bool {
        let Some(yielder) = self.yielder.get() else { return false };
        let is_unlimited = self.memory.set_unlimited(true);
        // SAFETY: it is set while the stack's function runs, which owns the yielder.
        unsafe { yielder.as_ref() }.suspend(step);
        self.memory.set_unlimited(is_unlimited);
        true
    }
}
