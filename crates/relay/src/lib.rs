//! A TCP proxy for plain ports. When a port's primary is on another host, the relay forwards local
//! connections to it.
//!
//! The relay does not parse commands, so TLS passes through it. The bus sends the relay the location of each
//! primary (`bus/plain/relay.py`).
//!
//! Each forwarded connection opens with a secret token, after which the primary treats the client as a direct
//! one. No client data is forwarded until a primary has accepted the connection, so the client can still be
//! passed to the next primary.

mod flow;
mod handshake;
mod pair;
mod pairs;
mod poll;
pub mod relay;
pub mod routes;
mod tunnel;
