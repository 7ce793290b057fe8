//! Decides which outgoing links to other servers use TLS.

use std::net::TcpStream;
use std::sync::Arc;

use rustls::ClientConfig;

/// The TLS configuration for a node's outgoing links.
#[derive(Clone, Debug, Default)]
pub struct LinkTlsConfig {
    /// `None` means plaintext.
    pub connector: Option<Arc<ClientConfig>>,
    /// Links within this machine use plaintext.
    pub plaintext_on_same_host: bool,
}

impl LinkTlsConfig {
    /// Returns the TLS client configuration for this connection, or `None` if it uses plaintext.
    pub fn connector_for(&self, stream: &TcpStream) -> Option<Arc<ClientConfig>> {
        let ends = (stream.local_addr().ok()?.ip(), stream.peer_addr().ok()?.ip());
        self.connector.clone().filter(|_| !self.plaintext_on_same_host || ends.0 != ends.1)
    }
}
