//! The CLIENT TRACKING options of one client.

use super::ClientKey;

/// Identifies one period of tracking. A client that enables tracking again gets a new id.
pub(crate) type TrackingId = u32;

/// The keys for which a client receives invalidation messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrackingMode {
    /// The default: keys that the client reads.
    Read,
    /// OPTIN: keys read by the command that follows CLIENT CACHING YES.
    OptIn,
    /// OPTOUT: keys that the client reads, except in the command that follows CLIENT CACHING NO.
    OptOut,
    /// BCAST: keys that match the client's prefixes.
    Broadcast,
}

/// REDIRECT: the client that receives the invalidation messages instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Redirection {
    /// The target's CLIENT ID.
    pub id: u64,
    pub client: ClientKey,
}

/// The options that a client passed to CLIENT TRACKING.
#[derive(Clone, Debug)]
pub struct ClientTracking {
    pub id: TrackingId,
    pub mode: TrackingMode,
    /// NOLOOP: send no invalidations for the client's own writes.
    pub no_loop: bool,
    pub redirection: Option<Redirection>,
    /// The BCAST prefixes, sorted.
    pub prefixes: Vec<Box<[u8]>>,
    /// CLIENT CACHING applies to the next command.
    pub caching: bool,
}
