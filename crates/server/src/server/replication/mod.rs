//! Replication logic that spans subsystems: role changes, the backlog, heartbeats and the replication
//! position.

mod checkpoint;
mod effects;
mod outdated_journals;
mod position;
mod primary;
mod resume;
mod role;
mod sync_load;
mod tick;
mod unapplied_command;
