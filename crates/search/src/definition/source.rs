//! The location of a value in a document.

use std::fmt;
use std::sync::Arc;

use pycluster_json::Path;

use super::KeyType;
use crate::error::excerpt;
use crate::{Error, Result};

/// The name of a hash field, or a JSON path.
#[derive(Clone)]
pub struct Source {
    pub identifier: Vec<u8>,
    path: Option<Arc<Path>>,
}

impl Source {
    pub fn new(identifier: &[u8], key_type: KeyType) -> Result<Self> {
        let path = match key_type {
            KeyType::Hash => None,
            KeyType::Json => Some(Arc::new(Self::parse_path(identifier)?)),
        };
        Ok(Self { identifier: identifier.to_vec(), path })
    }

    /// Parses a path as search commands do. Unlike in the JSON commands, `$name` means `$.name`.
    pub(crate) fn parse_path(identifier: &[u8]) -> Result<Path> {
        let path = str::from_utf8(identifier).ok().and_then(|text| match text.strip_prefix('$') {
            Some(rest) if !rest.is_empty() && !rest.starts_with(['.', '[']) => {
                Path::parse(&format!("$.{rest}")).ok()
            }
            _ => Path::parse(text).ok(),
        });
        path.ok_or_else(|| Error::invalid(format!("Invalid JSONPath `{}`", excerpt(identifier))))
    }

    /// The parsed identifier, in an index of JSON documents.
    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }
}

impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        self.identifier == other.identifier
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.identifier.escape_ascii().to_string().fmt(out)
    }
}
