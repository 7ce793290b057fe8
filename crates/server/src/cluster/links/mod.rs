//! Pub/sub links between nodes: the subscriptions of peers, and the frames that carry messages to them.
//!
//! The reactor does the I/O (`crates/engine/src/reactor/links/`). Subscription changes arrive through the
//! bus.

mod frame;
mod link;
mod name_table;
mod peer_subscriptions;
mod peers;

pub use frame::{FRAME_BYTES_MAX, Frame, GAP_CHANNEL, encode_hello, parse};
pub use link::{Link, LinkState, QUEUE_BYTES_MAX};
pub(crate) use name_table::{NameTable, SEGMENT_COUNT, name_hasher};
pub(crate) use peer_subscriptions::PeerSubscriptions;
pub use peers::ClosedLink;
pub(crate) use peers::Peers;
pub use pycluster_protocol::SubscriptionKind;
