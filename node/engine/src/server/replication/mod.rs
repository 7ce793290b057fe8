//! Replication logic that spans subsystems: role changes, the backlog, heartbeats and the replication
//! position.

mod effects;
mod not_run;
mod place;
mod primary;
mod resume;
mod role;
mod tick;
