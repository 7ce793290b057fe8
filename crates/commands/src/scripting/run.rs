//! Runs a script or function: executes the commands that it calls and writes its reply.
//!
//! While a script is suspended, expiry, eviction, lazy freeing and new snapshots are postponed, a running
//! snapshot continues, and a replica leaves its primary's stream unread. The script's changes are replicated
//! as one transaction when it finishes. It continues if its client disconnects. A shutdown or a role change
//! aborts it without a rollback.

use pycluster_lua::{Interpreter, YieldReason};
use pycluster_protocol::CommandError;
use pycluster_resp::parse_i64;
use pycluster_server::clients::{Session, SessionFlags, WaitReason};
use pycluster_server::limits::memory::is_exceeded;
use pycluster_server::limits::rebuild_reserve;
use pycluster_server::limits::write_priority::{WritePriority, refusal};
use pycluster_server::scripts::{ControlRequestState, RunningScript, ScriptFlags, ScriptRules, Sha};
use pycluster_system::log_lines;

use super::{proxy_scope, script_calls};
use crate::call::{Call, CommandResult};
use crate::shared::nested::NestedExecutor;

/// The time slice of a busy script. Other clients are served between slices.
const TIME_SLICE_US: f64 = 2_000.0;

/// Resumes the client's script if it is suspended.
pub(super) fn resume(call: &mut Call<'_>) -> Option<CommandResult> {
    let mut running = call.server.scripting.scripts.running.take()?;
    if std::mem::take(&mut running.holds_stream) {
        call.server.stream.end_command();
    }
    running.control_request = ControlRequestState::None;
    let length_us = match running.was_suspended {
        true => TIME_SLICE_US,
        false => busy_threshold_us(call) - (call.now.monotonic_us - running.started_us) as f64,
    };
    running.machine.begin_time_slice(length_us.max(TIME_SLICE_US));
    Some(run_time_slice(call, *running))
}

/// Returns how long a script may block other clients (`busy-reply-threshold`).
fn busy_threshold_us(call: &Call<'_>) -> f64 {
    call.server.config.busy_reply_threshold as f64 * 1_000.0
}

/// The script or function to run.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source<'a> {
    Script(&'a Sha),
    /// The name of an existing library function.
    Function(&'a [u8]),
}

/// Runs a script or function with the command's keys and arguments: `name numkeys [key ...] [arg ...]`.
///
/// # Errors
/// The script cannot be run, or has failed.
pub(super) fn run(
    call: &mut Call<'_>,
    source: Source<'_>,
    keys_count: usize,
    read_only: bool,
) -> CommandResult {
    let keys = call.args.skip(3).first_n(keys_count);
    let arguments = call.args.skip(3 + keys_count);
    let (keys, arguments) = (keys.iter_from(0), arguments.iter_from(0));
    let version = call.server.config.redis_version;
    let (mut machine, flags, function) = match source {
        Source::Script(sha) => {
            let scripts = &mut call.server.scripting.scripts;
            let Some(mut machine) = scripts.machine.take() else { return Err(NO_SCRIPT_ERROR) };
            let Some(script) = scripts.get_and_touch(sha) else {
                scripts.machine = Some(machine);
                return Err(NO_SCRIPT_ERROR);
            };
            machine.set_redis_version(version);
            machine.prepare(&script.compiled, keys, arguments);
            (machine, script.flags, None)
        }
        Source::Function(name) => {
            let functions = &mut call.server.scripting.functions;
            let machine = functions.machine.take();
            let (Some(mut machine), Some(function)) = (machine, functions.find(name)) else {
                return Err(NO_SCRIPT_ERROR);
            };
            machine.set_redis_version(version);
            machine.prepare_function(&function.compiled, keys, arguments);
            (machine, function.flags, Some(function.name.clone()))
        }
    };
    let rules = match script_restrictions(call, flags, read_only) {
        Ok(rules) => rules,
        Err(error) => {
            recycle_interpreter(call, machine, function.is_some());
            return Err(error);
        }
    };
    let memory_bytes_max = call.server.config.script_memory_max;
    machine.set_memory_limit(if memory_bytes_max == 0 { usize::MAX } else { memory_bytes_max as usize });
    machine.begin_time_slice(busy_threshold_us(call));
    let running = RunningScript {
        machine,
        session: script_session(call),
        rules,
        client: call.session.key,
        function,
        command: Vec::new(),
        started_us: call.now.monotonic_us,
        was_suspended: false,
        control_request: ControlRequestState::None,
        holds_stream: false,
        exec: None,
    };
    run_time_slice(call, running)
}

/// Stores the interpreter for reuse by the next script or function.
fn recycle_interpreter(call: &mut Call<'_>, machine: Box<Interpreter>, is_function: bool) {
    let server = &mut *call.server;
    *(if is_function {
        &mut server.scripting.functions.machine
    } else {
        &mut server.scripting.scripts.machine
    }) = Some(machine);
}

/// Parses `numkeys`, which must not exceed the number of arguments after it.
///
/// # Errors
/// `invalid_number_error` if it is not an integer; Redis's errors if it is negative or too large.
pub(crate) fn parse_numkeys(
    call: &Call<'_>,
    invalid_number_error: CommandError,
) -> Result<usize, CommandError> {
    let count = parse_i64(call.args.get(2)).ok_or(invalid_number_error)?;
    if count > call.args.len() as i64 - 3 {
        return Err(CommandError::from_static("ERR Number of keys can't be greater than number of args"));
    }
    usize::try_from(count).map_err(|_| CommandError::from_static("ERR Number of keys can't be negative"))
}

/// Returns the session in which a script's commands run.
fn script_session(call: &mut Call<'_>) -> Box<Session> {
    /// The session flags that a script's commands inherit from the client.
    const INHERITED_FLAGS: SessionFlags =
        SessionFlags::NO_TOUCH.union(SessionFlags::IMPORT_SOURCE).union(SessionFlags::PRIMARY);
    let client = &*call.session;
    let mut session = call.server.scripting.scripts.session.take().unwrap_or_else(|| {
        let session = Session::new(client.id, client.key, -1, String::new(), String::new(), call.now);
        Box::new(Session { is_script: true, ..session })
    });
    session.address.clone_from(&client.address);
    session.name.clone_from(&client.name);
    (session.id, session.key, session.db) = (client.id, client.key, client.db);
    session.flags = (client.flags & INHERITED_FLAGS) | SessionFlags::IN_EXEC;
    session.flags.set(SessionFlags::PROXY_SCRIPT, client.flags.contains(SessionFlags::PROXY_LINK));
    // A transaction that runs again publishes all of its messages, because their receivers may wait for its writes.
    if !client.flags.contains(SessionFlags::IN_EXEC) {
        session.flags |= client.flags & SessionFlags::RETRIED_TOKEN;
    }
    session.set_user(&client.user);
    session
}

/// Runs the script until it finishes, waits for Python, or has used up its time slice.
fn run_time_slice(call: &mut Call<'_>, mut running: RunningScript) -> CommandResult {
    call.suppress_verbatim_replication();
    let mut nested = NestedExecutor::begin(call);
    let is_done = loop {
        match running.machine.resume() {
            YieldReason::Done => break true,
            YieldReason::Call if proxy_scope::reject_called_command(call, &mut running) => {}
            YieldReason::Call => script_calls::run_called_command(call, &mut nested, &mut running),
            YieldReason::AclCheck => script_calls::check_acl(call, &mut running),
            YieldReason::Checkpoint => script_calls::poll_checkpoint(call, &mut running),
            YieldReason::LastLoss => script_calls::report_last_loss(call, &mut running),
            YieldReason::AwaitDeletion => script_calls::await_deletion(call, &mut running),
            YieldReason::IsDefaultCache => script_calls::report_is_default_cache(call, &mut running),
            YieldReason::SliceExpired => {}
        }
        if running.control_request != ControlRequestState::None {
            break false;
        }
        if running.machine.is_time_slice_over() && !call.server.scripting.scripts.forbids_suspend {
            break false;
        }
    };
    nested.end(call);
    if is_done { finish(call, running) } else { suspend(call, running) }
}

/// Suspends the script so that other clients are served, or until Python has replied.
#[cold]
fn suspend(call: &mut Call<'_>, mut running: RunningScript) -> CommandResult {
    if running.control_request == ControlRequestState::None
        && !std::mem::replace(&mut running.was_suspended, true)
    {
        let kind = if running.function.is_some() { "FUNCTION" } else { "SCRIPT" };
        log_lines::add(&format!(
            "a script has run for more than {} ms; other clients get BUSY errors until it finishes. \
                 Use {kind} KILL to abort it",
            call.server.config.busy_reply_threshold
        ));
    }
    if running.command.is_empty() {
        running.command = call.args.to_vec();
    }
    // The script's writes are replicated as one transaction when it finishes.
    if call.is_replicated {
        call.server.stream.begin_command();
        running.holds_stream = true;
    }
    call.session.waiting = WaitReason::Script;
    call.server.scripting.scripts.running = Some(Box::new(running));
    Ok(())
}

/// Replies with the script's return value.
fn finish(call: &mut Call<'_>, mut running: RunningScript) -> CommandResult {
    let result = running.machine.finish(call.reply);
    call.session.revealed_offset =
        call.session.revealed_offset.max(std::mem::take(&mut running.session.revealed_offset));
    if running.machine.awaits_replica() {
        call.server.await_remote_replica(call.session);
    }
    recycle_interpreter(call, running.machine, running.function.is_some());
    call.server.scripting.scripts.session = Some(running.session);
    match result {
        Ok(()) => Ok(()),
        Err(failure) if failure.is_counted => {
            call.reply.error_bytes(&failure.text);
            call.has_failed = true;
            Ok(())
        }
        Err(failure) => Err(CommandError::new(failure.text)),
    }
}

/// The error of EVALSHA for a script that is not cached.
pub(crate) const NO_SCRIPT_ERROR: CommandError = CommandError::from_static("NOSCRIPT No matching script.");

/// Derives the restrictions of a script from its declared flags.
///
/// # Errors
/// The flags do not allow the script to run with this command or on this node.
fn script_restrictions(
    call: &Call<'_>,
    flags: ScriptFlags,
    read_only: bool,
) -> Result<ScriptRules, CommandError> {
    let has_no_shebang = flags.contains(ScriptFlags::NO_SHEBANG);
    if !has_no_shebang && !flags.contains(ScriptFlags::NO_WRITES) && read_only {
        return Err(CommandError::from_static(
            "ERR Can not execute a script with write flag using *_ro command.",
        ));
    }
    if flags.contains(ScriptFlags::NO_CLUSTER) && call.server.identity.cluster {
        return Err(CommandError::from_static(
            "ERR Can not run script on cluster, 'no-cluster' flag is set.",
        ));
    }
    Ok(ScriptRules {
        read_only: read_only || flags.contains(ScriptFlags::NO_WRITES),
        allows_oom: flags.contains(ScriptFlags::ALLOW_OOM),
        only_slot: call
            .slot
            .filter(|_| !has_no_shebang && !flags.contains(ScriptFlags::ALLOW_CROSS_SLOT_KEYS)),
        scope: proxy_scope::scope_of(call),
        // Eviction has already freed as much memory as it could.
        is_over_maxmemory: call.server.memory.pressure.has_no_candidate
            && is_exceeded(call.keys.keyspace, call.server)
            || rebuild_reserve::rejects_writes(call.keys.keyspace, call.server)
            || refusal(call.keys.keyspace, call.server, WritePriority::Normal).is_some(),
        has_written: false,
    })
}
