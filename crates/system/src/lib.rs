//! The operating system facilities that several crates use: clocks and randomness, sockets, descriptors, spare
//! memory and scheduling. It also holds the process's log and version.

pub mod clock;
pub mod descriptors;
pub mod heap;
pub mod log_lines;
pub mod peer_user;
pub mod scheduling;
pub mod sockets;
pub mod spare_memory;
pub mod tcp_liveness;
pub mod text;
pub mod version;
pub mod waker;
