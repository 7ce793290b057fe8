//! Remembers the scripts that clients have sent, so that EVALSHA works on every shard and after a failover.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use crate::lua::sha1_hex;

/// The memory limit of the cache. The oldest scripts are dropped first.
const CACHE_BYTES_MAX: usize = 16 << 20;
/// The approximate memory of an entry, without its script.
const ENTRY_BYTES: usize = 200;

/// A script's SHA-1 digest in lowercase hexadecimal.
pub type Digest = [u8; 40];

/// The scripts by digest.
#[derive(Default)]
pub struct ScriptCache {
    scripts: HashMap<Digest, Arc<[u8]>>,
    order: VecDeque<Digest>,
    bytes: usize,
}

impl ScriptCache {
    pub fn insert(&mut self, script: &[u8]) {
        if script.len() > CACHE_BYTES_MAX / 16 {
            return;
        }
        let digest = sha1_hex(script);
        if self.scripts.contains_key(&digest) {
            return;
        }
        self.scripts.insert(digest, script.into());
        self.order.push_back(digest);
        self.bytes += ENTRY_BYTES + script.len();
        while self.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = self.order.pop_front().and_then(|digest| self.scripts.remove(&digest))
        {
            self.bytes -= ENTRY_BYTES + oldest.len();
        }
    }

    pub fn get(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.scripts.get(digest).cloned()
    }
}
