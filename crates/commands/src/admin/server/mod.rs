//! Server commands: status, diagnostics, settings, persistence and operations on entire databases.

mod append_only;
mod command_log;
pub(crate) mod config;
pub(crate) mod database;
mod debug;
mod debug_digest;
mod debug_protocol;
mod hotkeys;
mod hotkeys_sample;
mod hotkeys_top;
mod info;
mod latency;
mod lolwut;
mod memory;
mod monitor;
mod save;
mod time;

use pycluster_protocol::Flags;

use crate::Command;

const LOADING_STALE_FLAGS: Flags = Flags::LOADING.union(Flags::STALE);

pub(crate) const TABLES: &[&[Command]] = &[
    append_only::TABLE,
    command_log::TABLE,
    config::TABLE,
    database::TABLE,
    debug::TABLE,
    hotkeys::TABLE,
    info::TABLE,
    latency::TABLE,
    lolwut::TABLE,
    memory::TABLE,
    monitor::TABLE,
    save::TABLE,
    time::TABLE,
];
