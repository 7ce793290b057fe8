//! Client connections and their per-client state.
//!
//! A [`Session`] holds the client's part of each feature: its subscriptions, queued commands, tracking
//! options and blocking state. State shared by all clients lives in the higher-level module of each feature.

mod admission;
mod blocked;
mod buffers;
mod client;
mod control;
mod dedicated;
mod deferred;
mod durability;
mod info;
mod input_backlog;
mod memory;
mod output_limit;
mod partial_reply;
mod pause;
mod replica_link;
mod session;
mod sleepers;
mod subscriptions;
mod table;
mod token_request;
mod tracking;
mod transaction;
mod unlogged_tokens;

pub use admission::{Admission, Admissions};
pub(crate) use blocked::BlockedState;
pub use blocked::WakeCondition;
pub(crate) use buffers::{BufferTotal, ClientBufferUsage};
pub(crate) use client::CHUNK_CLOSE_COST;
pub use client::{Client, ClientKey, Interest};
pub(crate) use control::ControlQueue;
pub use control::{ControlRequest, ReplyValue, Requester};
#[cfg(test)]
pub(crate) use deferred::DeferredReplies;
pub(crate) use deferred::DeferredReply;
pub(crate) use durability::{Durability, ReachedOffsets, ReleaseCondition, UnconfirmedWrites};
pub use info::ClientInfo;
pub(crate) use memory::ClientMemory;
pub use partial_reply::PartialReply;
pub(crate) use pause::Pauses;
pub use pause::{ClientPause, WritePause};
pub use replica_link::{ReplicaLink, ReplicaState};
pub use session::{ClientKind, KeyListingState, Session, SessionFlags, WaitReason, host_of};
pub(crate) use sleepers::SleepingClients;
pub(crate) use subscriptions::ChannelName;
pub(crate) use table::Clients;
pub use token_request::TokenRequest;
pub(crate) use tracking::TrackingId;
pub use tracking::{ClientTracking, Redirection, TrackingMode};
pub(crate) use transaction::CachedTransaction;
pub use transaction::{QueuedCommand, Transaction, Watch};
pub use unlogged_tokens::UnloggedTokens;
