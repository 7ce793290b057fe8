//! TLS: configuration, certificate verification and encrypted connections.
//!
//! A [`TlsSetup`] is built from the [`TlsSettings`] and holds the server and client configurations. A
//! connection's [`Transport`] is plaintext, TLS, or undecided until its first byte arrives. A [`TlsStream`]
//! encrypts and decrypts the records of one connection.

mod certificate;
mod ciphers;
mod encrypted_key;
mod files;
mod links;
mod pem;
mod settings;
mod setup;
mod stream;
mod suites;
mod transport;
mod trust;
mod verifiers;

pub use links::LinkTlsConfig;
pub use settings::{AuthClients, TlsSettings, UserNameField};
pub use setup::TlsSetup;
pub use stream::TlsStream;
pub use transport::{PlaintextPolicy, TLS_REQUIRED_ERROR, Transport};

/// The error that [`Transport::receive`] returns for plaintext on a connection that requires TLS.
const PLAINTEXT_ERRNO: rustix::io::Errno = rustix::io::Errno::PROTO;
