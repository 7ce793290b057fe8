//! Pub/sub links between nodes: the subscriptions of peers, and the frames that carry messages to them.
//!
//! The reactor does the I/O (`reactor/links.rs`). Subscription changes arrive through the bus.

mod frame;
mod interest;
mod link;
mod names;
mod peers;

pub use crate::clients::Topic;
pub use frame::{FRAME_BYTES_MAX, Frame, FrameError, HELLO_BYTES_MAX, hello, parse};
pub use interest::Interest;
pub use link::{Link, LinkState, QUEUE_BYTES_MAX};
pub use names::{NameTable, PARTS, name_hasher};
pub use peers::{EndedLink, Peers};
