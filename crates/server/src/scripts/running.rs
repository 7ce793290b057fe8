//! The state of a running script, and the handling of scripts that run for too long.

use pycluster_lua::Interpreter;
use pycluster_protocol::CommandError;
use pycluster_resp::slot::SlotIndex;

use super::Scripts;
use crate::clients::{ClientKey, ReplyValue, Session, Transaction};

/// The restrictions on a script's commands.
#[derive(Clone, Copy, Debug)]
pub struct ScriptRules {
    pub read_only: bool,
    pub allows_oom: bool,
    /// In cluster mode, the only slot that the script may access, if its declared flags restrict it to one.
    pub only_slot: Option<SlotIndex>,
    pub scope: ScriptScope,
    /// Memory was over the limit when the script started. The script's own allocations and deletions are
    /// ignored.
    pub is_over_maxmemory: bool,
    /// The script has attempted a write, so it is no longer aborted halfway.
    pub has_written: bool,
}

/// The part of the keyspace that a script's client expects to find on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptScope {
    /// The client has chosen the node, or the node has all keys.
    Node,
    /// A proxy has routed the script by the slot of its declared keys.
    Slot(SlotIndex),
    /// A proxy has sent the script to an arbitrary shard.
    NoKeys,
}

/// The state of a script's control request to Python. No client is served until the script resumes, so that
/// it stays atomic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ControlRequestState {
    #[default]
    None,
    /// Waiting for the reply to the control request with this id.
    Pending(u64),
    /// The reply has been passed to the interpreter.
    Answered,
}

/// A running script. [`Scripts`] holds it while it is suspended.
#[derive(Debug)]
pub struct RunningScript {
    pub machine: Box<Interpreter>,
    /// The session of the script's commands: a copy of the client's session, with its own selected database.
    pub session: Box<Session>,
    pub rules: ScriptRules,
    /// The client that is waiting for the script's reply.
    pub client: ClientKey,
    /// The function's name, or `None` for an EVAL script.
    pub function: Option<Vec<u8>>,
    /// The arguments of the calling command, saved when the script is first suspended.
    pub command: Vec<Vec<u8>>,
    pub started_us: u64,
    /// The script has exceeded `busy-reply-threshold` and was suspended to serve other clients.
    pub was_suspended: bool,
    pub control_request: ControlRequestState,
    /// The script's writes are being held back in the replication stream.
    pub holds_stream: bool,
    /// The transaction that the script is part of.
    pub exec: Option<ExecProgress>,
}

/// The progress of an EXEC whose script is suspended.
#[derive(Debug)]
pub struct ExecProgress {
    pub transaction: Box<Transaction>,
    /// The index of the queued command to resume.
    pub next: usize,
    pub reply: Vec<u8>,
}

/// The errors that other clients get while a script is busy.
const BUSY_SCRIPT_ERROR: CommandError = CommandError::from_static(
    "BUSY Valkey is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
);
const BUSY_FUNCTION_ERROR: CommandError = CommandError::from_static(
    "BUSY Valkey is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.",
);

impl Scripts {
    /// Returns whether a script is suspended so that other clients can be served. Only the script may change
    /// data during that time.
    #[inline]
    pub fn is_busy(&self) -> bool {
        self.running.is_some()
    }

    /// Returns the client of the suspended script, if the script is ready to resume.
    pub fn busy_client(&self) -> Option<ClientKey> {
        let running = self.running.as_ref()?;
        (!matches!(running.control_request, ControlRequestState::Pending(_))).then_some(running.client)
    }

    /// Returns whether the script is suspended only for a control request. Python replies promptly, so other
    /// clients wait instead of getting BUSY.
    pub fn has_control_request(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.control_request != ControlRequestState::None)
    }

    /// Gives the script the reply to its control request.
    pub fn deliver_control_reply(&mut self, value: &ReplyValue) {
        if let Some(running) = &mut self.running
            && let ControlRequestState::Pending(_) = running.control_request
        {
            running.control_request = ControlRequestState::Answered;
            value.write(&mut running.machine.request_and_reply_buffers().1);
        }
    }

    /// Returns the suspended script if it is a library function.
    pub fn busy_function(&self) -> Option<&RunningScript> {
        self.running.as_deref().filter(|running| running.function.is_some())
    }

    /// Returns the BUSY error for other clients.
    #[cold]
    pub fn busy_error(&self) -> CommandError {
        let is_function = self.running.as_ref().is_some_and(|running| running.function.is_some());
        if is_function { BUSY_FUNCTION_ERROR } else { BUSY_SCRIPT_ERROR }
    }

    /// Handles SCRIPT KILL, or FUNCTION KILL if `is_function` is set.
    ///
    /// # Errors
    /// No script of that kind is running, or it has already written.
    pub fn kill(&mut self, is_function: bool) -> Result<(), CommandError> {
        let error = self.busy_error();
        let Some(running) = &mut self.running else {
            return Err(CommandError::from_static("NOTBUSY No scripts in execution right now."));
        };
        if running.rules.has_written {
            return Err(CommandError::from_static(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the \
                 script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
            ));
        }
        if running.function.is_some() != is_function {
            return Err(error);
        }
        running.machine.abort(if is_function {
            "ERR Script killed by user with FUNCTION KILL."
        } else {
            "ERR Script killed by user with SCRIPT KILL."
        });
        Ok(())
    }
}
