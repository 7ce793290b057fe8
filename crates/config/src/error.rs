//! Errors from changing a setting.

use super::kinds::Reason;

/// The reason a setting could not be changed. Holds the setting's name, either as given or in its canonical
/// form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigError {
    /// There is no such setting.
    Unknown(Vec<u8>),
    /// The setting can only be set at startup.
    Immutable(Vec<u8>),
    /// Clients may not change the setting.
    Protected(Vec<u8>),
    /// The setting was given twice.
    Duplicate(Vec<u8>),
    /// The value has the wrong type or is out of range.
    Invalid { name: &'static str, reason: Reason },
}

impl ConfigError {
    /// Returns the error message of CONFIG SET, without the error code.
    pub fn message(&self) -> Vec<u8> {
        let failed = |name: &[u8], reason: &str| {
            let mut text = b"CONFIG SET failed (possibly related to argument '".to_vec();
            text.extend_from_slice(truncate_at_nul(name));
            text.extend_from_slice(b"') - ");
            text.extend_from_slice(reason.as_bytes());
            text
        };
        match self {
            Self::Unknown(name) => {
                let mut text = b"Unknown option or number of arguments for CONFIG SET - '".to_vec();
                text.extend_from_slice(truncate_at_nul(name));
                text.push(b'\'');
                text
            }
            Self::Immutable(name) => failed(name, "can't set immutable config"),
            Self::Protected(name) => failed(name, "can't set protected config"),
            Self::Duplicate(name) => failed(name, "duplicate parameter"),
            Self::Invalid { name, reason } => failed(name.as_bytes(), reason),
        }
    }
}

/// Truncates a name at its first NUL, as Redis does when it quotes a name.
fn truncate_at_nul(name: &[u8]) -> &[u8] {
    name.split(|byte| *byte == 0).next().unwrap_or_default()
}

impl std::fmt::Display for ConfigError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.message()))
    }
}
