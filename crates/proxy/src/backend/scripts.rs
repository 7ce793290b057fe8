//! Remembers the scripts that clients have sent, so that EVALSHA works on every shard and after a failover.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use pycluster_hashing::sha1_hex;

/// The memory limit of the cache. The oldest scripts are dropped first.
const CACHE_BYTES_MAX: usize = 16 << 20;
/// The approximate memory of an entry, without its script.
const ENTRY_BYTES: usize = 200;
const PUBLISH: &[u8] = b"publish";

/// A script's SHA-1 digest in lowercase hexadecimal.
pub(crate) type Digest = [u8; 40];

/// The scripts by digest.
#[derive(Default)]
pub(crate) struct ScriptCache {
    scripts: HashMap<Digest, Script>,
    order: VecDeque<Digest>,
    bytes: usize,
}

struct Script {
    source: Arc<[u8]>,
    mentions_publish: bool,
    /// At a Redis port, the latest incarnation that has accepted the script from a client.
    node_id: Option<u64>,
}

/// Parses the digest in an EVALSHA.
pub(crate) fn parse_digest(arg: &[u8]) -> Option<Digest> {
    let mut digest = Digest::try_from(arg).ok()?;
    digest.make_ascii_lowercase();
    Some(digest)
}

impl ScriptCache {
    /// Remembers a script, and returns whether it may publish a message.
    pub(crate) fn insert(&mut self, script: &[u8]) -> bool {
        self.remember(script).is_none_or(|digest| self.may_publish(&digest))
    }

    /// Remembers a script and returns its digest, unless the script is too large.
    pub(crate) fn remember(&mut self, script: &[u8]) -> Option<Digest> {
        if script.len() > CACHE_BYTES_MAX / 16 {
            return None;
        }
        let digest = sha1_hex(script);
        if self.scripts.contains_key(&digest) {
            return Some(digest);
        }
        let mentions_publish = script.windows(PUBLISH.len()).any(|word| word.eq_ignore_ascii_case(PUBLISH));
        self.scripts.insert(digest, Script { source: script.into(), mentions_publish, node_id: None });
        self.order.push_back(digest);
        self.bytes += ENTRY_BYTES + script.len();
        while self.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = self.order.pop_front().and_then(|digest| self.scripts.remove(&digest))
        {
            self.bytes -= ENTRY_BYTES + oldest.source.len();
        }
        Some(digest)
    }

    /// Records that an incarnation has accepted a script.
    pub(crate) fn accept(&mut self, digest: &Digest, node_id: u64) {
        if let Some(script) = self.scripts.get_mut(digest) {
            script.node_id = Some(node_id);
        }
    }

    /// Returns a script that was last accepted by another incarnation than `node_id`.
    pub(crate) fn accepted_elsewhere(&self, digest: &Digest, node_id: u64) -> Option<Arc<[u8]>> {
        let script =
            self.scripts.get(digest).filter(|script| script.node_id.is_some_and(|id| id != node_id))?;
        Some(Arc::clone(&script.source))
    }

    /// Returns each script, oldest first, with the latest incarnation that has accepted it.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Digest, &[u8], Option<u64>)> {
        let entries = self.order.iter().filter_map(|digest| self.scripts.get_key_value(digest));
        entries.map(|(digest, script)| (digest, &*script.source, script.node_id))
    }

    pub(crate) fn get(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.scripts.get(digest).map(|script| Arc::clone(&script.source))
    }

    /// Returns false if the script is known and does not mention PUBLISH or SPUBLISH.
    pub(crate) fn may_publish(&self, digest: &Digest) -> bool {
        self.scripts.get(digest).is_none_or(|script| script.mentions_publish)
    }
}
