//! A TCP proxy for plain ports. When a port's primary is on another host, the relay forwards local
//! connections to it.
//!
//! The relay does not parse commands, so TLS passes through it. The bus sends the relay the location of each
//! primary (`bus/plain/relay.py`).

mod flow;
mod handshake;
mod pair;
mod pairs;
mod poll;
pub mod relay;
pub mod routes;
mod tunnel;
