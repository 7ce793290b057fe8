//! Client connections and their per-client state.
//!
//! A [`Session`] holds the client's part of each feature: its subscriptions, queued commands, tracking
//! options and blocking state. State shared by all clients lives in the higher-level module of each feature.

mod blocked;
mod buffers;
mod client;
mod control;
mod deferred;
mod durability;
mod info;
mod input_backlog;
mod memory;
mod output_limit;
mod partial_reply;
pub mod pause;
mod replica_link;
mod session;
mod sleepers;
mod subscriptions;
mod table;
mod token_request;
mod tracking;
mod transaction;

pub use blocked::{BlockedState, WakeCondition};
pub use buffers::{BufferTotal, ClientBufferUsage};
pub use client::{CHUNK_CLOSE_COST, Client, ClientKey, Interest};
pub use control::{ControlQueue, ControlRequest, ReplyValue, Requester};
pub use deferred::{DeferredReplies, DeferredReply};
pub use durability::{Durability, ReachedOffsets, ReleaseCondition, UnconfirmedWrites};
pub use info::ClientInfo;
pub use memory::ClientMemory;
pub use partial_reply::PartialReply;
pub use pause::{ClientPause, Pauses, WritePause};
pub use replica_link::{ReplicaLink, ReplicaState};
pub use session::{ClientKind, KeyListingState, Session, SessionFlags, WaitReason, host_of};
pub use sleepers::SleepingClients;
pub use subscriptions::{ChannelName, Subscriptions};
pub use table::Clients;
pub use token_request::TokenRequest;
pub use tracking::{ClientTracking, Redirection, TrackingId, TrackingMode};
pub use transaction::{CachedTransaction, QueuedCommand, Transaction, Watch};
