//! The script cache, keyed by SHA-1, and the Lua interpreter that runs the scripts.

mod functions;
mod libraries;
mod running;
mod shebang;

pub use functions::Function;
pub(crate) use functions::Functions;
pub use libraries::{Libraries, Library, LibraryError};
pub use running::{ControlRequestState, ExecProgress, RunningScript, ScriptRules, ScriptScope};
pub use shebang::ScriptFlags;

use std::collections::HashMap;

use pycluster_hashing::sha1_hex;
use pycluster_lua::{CompiledRef, Interpreter};
use pycluster_protocol::{CommandError, CommandSpec, Flags};
use pycluster_resp::Args;

use crate::clients::Session;

/// Maximum number of cached EVAL scripts, because a client may send a new script with every call. Scripts
/// from SCRIPT LOAD are never evicted.
const EVAL_SCRIPTS_MAX: usize = 500;

/// The id of a script: its SHA-1 in lower-case hexadecimal.
pub type Sha = [u8; 40];

/// A compiled script.
#[derive(Debug)]
pub struct Script {
    pub code: Box<[u8]>,
    pub flags: ScriptFlags,
    pub compiled: CompiledRef,
    /// The LRU sequence number of the last use. `None` for a script from SCRIPT LOAD, which is never evicted.
    last_used: Option<u64>,
}

/// The script cache and the state of the running script.
#[derive(Debug, Default)]
pub struct Scripts {
    /// The Lua interpreter. Created on first use, because most nodes never run a script.
    pub machine: Option<Box<Interpreter>>,
    /// The reusable session in which the commands of scripts run.
    pub session: Option<Box<Session>>,
    /// The script that is suspended while other clients are served.
    pub running: Option<Box<RunningScript>>,
    /// Scripts must not be suspended now, because the running EXEC already has gaps in its reply.
    pub forbids_suspend: bool,
    by_sha: HashMap<Sha, Script>,
    eval_scripts_count: usize,
    use_counter: u64,
    code_bytes: usize,
    /// The number of EVAL scripts evicted from the cache.
    pub evicted: u64,
}

impl Scripts {
    /// Returns the number of cached scripts.
    pub fn count(&self) -> usize {
        self.by_sha.len()
    }

    /// Returns the memory used outside the interpreter, in bytes: the source code and the cache table.
    pub fn cached_bytes(&self) -> usize {
        self.code_bytes + self.by_sha.capacity() * size_of::<(Sha, Script)>()
    }

    /// Returns the memory used by the interpreter, in bytes.
    pub(crate) fn interpreter_bytes(&self) -> usize {
        self.machine.as_ref().map_or(0, |machine| machine.used_bytes())
    }

    /// Looks up a script by its SHA-1.
    pub fn get(&self, sha: &Sha) -> Option<&Script> {
        self.by_sha.get(sha)
    }

    /// Looks up a script by its SHA-1 and marks it as recently used.
    #[inline]
    pub fn get_and_touch(&mut self, sha: &Sha) -> Option<&Script> {
        let script = self.by_sha.get_mut(sha)?;
        if let Some(used) = &mut script.last_used {
            self.use_counter += 1;
            *used = self.use_counter;
        }
        Some(script)
    }

    /// Caches a script, compiling it if it is new. With `pinned`, the script is never evicted.
    ///
    /// # Errors
    /// The script has an invalid shebang or does not compile.
    pub fn add(&mut self, code: &[u8], pinned: bool) -> Result<Sha, CommandError> {
        let sha = sha1_hex(code);
        if let Some(script) = self.by_sha.get_mut(&sha) {
            if pinned && script.last_used.take().is_some() {
                self.eval_scripts_count -= 1;
            }
            return Ok(sha);
        }
        let flags = ScriptFlags::parse(code)?;
        // Skip the shebang, which Lua cannot parse, but keep its newline so that line numbers stay correct.
        let line_bytes =
            if code.starts_with(b"#!") { memchr::memchr(b'\n', code).unwrap_or_default() } else { 0 };
        let compiled = self.interpreter()?.compile(&code[line_bytes..], c"@user_script").map_err(|text| {
            CommandError::with_quoted_input("ERR Error compiling script (new function): ", &text, "")
        })?;
        if !pinned {
            self.evict_if_full();
            self.eval_scripts_count += 1;
            self.use_counter += 1;
        }
        self.code_bytes += code.len();
        let used = (!pinned).then_some(self.use_counter);
        self.by_sha.insert(sha, Script { code: code.into(), flags, compiled, last_used: used });
        Ok(sha)
    }

    /// Evicts the least recently used EVAL script if the cache is full.
    fn evict_if_full(&mut self) {
        if self.eval_scripts_count < EVAL_SCRIPTS_MAX {
            return;
        }
        let evaluated = self.by_sha.iter().filter_map(|(sha, script)| Some((script.last_used?, *sha)));
        if let Some((_, sha)) = evaluated.min()
            && let Some(script) = self.by_sha.remove(&sha)
        {
            self.code_bytes -= script.code.len();
            self.eval_scripts_count -= 1;
            self.evicted += 1;
            if let Some(machine) = &mut self.machine {
                machine.release(script.compiled);
            }
        }
    }

    /// Returns the interpreter, creating it on first use.
    ///
    /// # Errors
    /// There is not enough memory to create it.
    pub(crate) fn interpreter(&mut self) -> Result<&mut Interpreter, CommandError> {
        if self.machine.is_none() {
            let machine = Interpreter::new(MEMORY_BYTES_MAX).map_err(|error| {
                CommandError::new(format!(
                    "ERR Not enough memory to create the Lua interpreter for scripts: {error}"
                ))
            })?;
            self.machine = Some(Box::new(machine));
        }
        self.machine.as_deref_mut().ok_or(CommandError::from_static(
            "ERR Not enough memory to create the Lua interpreter for scripts",
        ))
    }

    /// Drops all scripts and the interpreter.
    pub fn clear(&mut self) {
        *self = Self { evicted: self.evicted, ..Self::default() };
    }
}

/// The memory limit of a new interpreter. `script-memory-max` replaces it when a script runs.
const MEMORY_BYTES_MAX: usize = 512 << 20;

/// Returns the effective flags of a command that runs a script or function, taking the script's declared
/// flags into account.
#[cold]
pub fn script_command_flags(
    scripts: &Scripts,
    functions: &Functions,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Flags {
    let flags = match spec.name {
        "eval" | "eval_ro" => ScriptFlags::parse(args.get(1)).ok(),
        "evalsha" | "evalsha_ro" => {
            let sha = Sha::try_from(args.get(1).to_ascii_lowercase()).ok();
            sha.and_then(|sha| Some(scripts.get(&sha)?.flags))
        }
        _ => functions.find(args.get(1)).map(|function| function.flags),
    };
    let effective = flags.unwrap_or(ScriptFlags::NO_SHEBANG).apply_to_command_flags(spec.flags);
    // A script without declared flags may write, so it must wait while writes are paused.
    let may_write = flags.is_none_or(|flags| flags.contains(ScriptFlags::NO_SHEBANG))
        && !spec.flags.contains(Flags::READONLY);
    if may_write { effective | Flags::MAY_REPLICATE } else { effective }
}
