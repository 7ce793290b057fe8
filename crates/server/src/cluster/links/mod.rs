//! Pub/sub links between nodes: the subscriptions of peers, and the frames that carry messages to them.
//!
//! The reactor does the I/O (`reactor/links`). Subscription changes arrive through the bus.

mod frame;
mod link;
mod name_table;
mod peer_subscriptions;
mod peers;

pub use frame::{FRAME_BYTES_MAX, Frame, FrameError, HELLO_BYTES_MAX, encode_hello, parse};
pub use link::{Link, LinkState, QUEUE_BYTES_MAX};
pub use name_table::{NameTable, SEGMENT_COUNT, name_hasher};
pub use peer_subscriptions::PeerSubscriptions;
pub use peers::{ClosedLink, Peers};
pub use pycluster_protocol::SubscriptionKind;
