//! Parses the shebang line in which a script declares its flags: `#!lua flags=no-writes,allow-stale`.

use bitflags::bitflags;
use pycluster_protocol::{CommandError, Flags};
use pycluster_resp::split_args;

bitflags! {
    /// The flags that a script or function declares.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct ScriptFlags: u8 {
        /// The script only reads.
        const NO_WRITES = 1;
        /// The script may run when memory is over the limit.
        const ALLOW_OOM = 1 << 1;
        /// The script may run on a replica with stale data.
        const ALLOW_STALE = 1 << 2;
        /// The script must not run in cluster mode.
        const NO_CLUSTER = 1 << 3;
        /// The script may access keys in several slots.
        const ALLOW_CROSS_SLOT_KEYS = 1 << 4;
        /// The script has no shebang. Its commands are checked one by one, as before script flags were
        /// introduced.
        const NO_SHEBANG = 1 << 5;
    }
}

/// The flags and their names.
const FLAG_NAMES: [(&str, ScriptFlags); 5] = [
    ("no-writes", ScriptFlags::NO_WRITES),
    ("allow-oom", ScriptFlags::ALLOW_OOM),
    ("allow-stale", ScriptFlags::ALLOW_STALE),
    ("no-cluster", ScriptFlags::NO_CLUSTER),
    ("allow-cross-slot-keys", ScriptFlags::ALLOW_CROSS_SLOT_KEYS),
];

impl ScriptFlags {
    /// Looks up a flag by name.
    pub(crate) fn from_shebang_name(name: &[u8]) -> Option<Self> {
        FLAG_NAMES.iter().find(|(known, _)| known.as_bytes() == name).map(|(_, flag)| *flag)
    }

    /// Returns the names of the flags that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        FLAG_NAMES.iter().filter(move |(_, flag)| self.contains(*flag)).map(|(name, _)| *name)
    }

    /// Parses the flags in a script's shebang line.
    ///
    /// # Errors
    /// The script starts with `#!`, but the line is invalid.
    pub fn parse(code: &[u8]) -> Result<Self, CommandError> {
        if !code.starts_with(b"#!") {
            return Ok(Self::NO_SHEBANG);
        }
        let end =
            memchr::memchr(b'\n', code).ok_or(CommandError::from_static("ERR Invalid script shebang"))?;
        let args = split_args(&code[..end])
            .ok_or(CommandError::from_static("ERR Invalid engine in script shebang"))?;
        let engine = &args[0][b"#!".len()..];
        let mut flags = Self::empty();
        for arg in &args[1..] {
            let names = arg.strip_prefix(b"flags=").ok_or_else(|| {
                CommandError::with_quoted_input("ERR Unknown lua shebang option: ", arg, "")
            })?;
            for name in names.split(|byte| *byte == b',').filter(|name| !name.is_empty()) {
                flags |= Self::from_shebang_name(name).ok_or_else(|| {
                    CommandError::with_quoted_input("ERR Unexpected flag in script shebang: ", name, "")
                })?;
            }
        }
        if engine.eq_ignore_ascii_case(b"lua") {
            Ok(flags)
        } else {
            Err(CommandError::with_quoted_input("ERR Could not find scripting engine '", engine, "'"))
        }
    }

    /// Returns the command flags `flags` adjusted for a script with these declared flags.
    pub(crate) fn apply_to_command_flags(self, flags: Flags) -> Flags {
        if self.contains(Self::NO_SHEBANG) {
            return flags;
        }
        let mut flags = flags.difference(Flags::STALE | Flags::DENYOOM | Flags::WRITE | Flags::MAY_REPLICATE);
        flags.set(Flags::DENYOOM, !self.intersects(Self::ALLOW_OOM | Self::NO_WRITES));
        flags.set(Flags::WRITE, !self.contains(Self::NO_WRITES));
        flags.set(Flags::STALE, self.contains(Self::ALLOW_STALE));
        flags
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_flags_are_parsed_from_the_shebang() {
        let flags =
            |code: &str| ScriptFlags::parse(code.as_bytes()).map_err(|error| error.as_bytes().to_vec());
        assert_eq!(flags("return 1"), Ok(ScriptFlags::NO_SHEBANG));
        assert_eq!(flags("#!lua\nreturn 1"), Ok(ScriptFlags::empty()));
        let both = ScriptFlags::NO_WRITES | ScriptFlags::ALLOW_STALE;
        assert_eq!(flags("#!lua flags=no-writes,allow-stale\n"), Ok(both));
        for (code, error) in [
            ("#!lua", "ERR Invalid script shebang"),
            ("#!lua flags=x\n", "ERR Unexpected flag in script shebang: x"),
            ("#!lua x=y\n", "ERR Unknown lua shebang option: x=y"),
            ("#!perl\n", "ERR Could not find scripting engine 'perl'"),
        ] {
            assert_eq!(flags(code), Err(error.as_bytes().to_vec()), "{code}");
        }
    }
}
