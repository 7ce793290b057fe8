//! The transport of a connection: plaintext or TLS, detected from its first byte.
//!
//! A TLS handshake starts with the byte `0x16`, and no command does.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use rustix::io::Errno;
use rustix::net::{self, RecvFlags};
use rustls::ServerConfig;

use super::PLAINTEXT_ERRNO;
use super::stream::TlsStream;

/// The first byte of a TLS handshake. No command begins with it.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;
/// The error for a plaintext client on a connection that requires TLS.
pub const TLS_REQUIRED_ERROR: &str =
    "ERR this port takes TLS connections only: use rediss://, or redis-cli --tls";

/// The prefixes of a relay's handshake for a client on another host. The handshake for a memcached client has
/// one more argument. Afterwards the relayed client chooses its own transport.
const RELAY_HANDSHAKE_PREFIXES: [&[u8]; 2] = [
    b"*5\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n$5\r\nRELAY\r\n",
    b"*6\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n$5\r\nRELAY\r\n",
];

/// Whether plaintext is allowed on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlaintextPolicy {
    Allowed,
    /// Plaintext is allowed only for a relay's handshake.
    RelaysOnly,
    Rejected,
}

/// How the bytes of a connection are encoded.
#[derive(Debug, Default)]
pub enum Transport {
    /// Plaintext.
    #[default]
    Plaintext,
    /// Nothing has been received yet. The first byte determines the transport.
    Unknown {
        acceptor: Arc<ServerConfig>,
        plaintext: PlaintextPolicy,
    },
    Tls(Box<TlsStream>),
}

impl Transport {
    /// Returns whether the connection is plaintext, so that the socket can be read and written directly.
    #[inline]
    pub fn is_plaintext(&self) -> bool {
        matches!(self, Self::Plaintext)
    }

    /// Returns whether protocol detection or the handshake is pending. The next read may then cost as much as
    /// a thousand commands.
    #[inline]
    pub fn is_handshake_pending(&self) -> bool {
        match self {
            Self::Plaintext => false,
            Self::Unknown { .. } => true,
            Self::Tls(stream) => stream.is_handshaking(),
        }
    }

    /// Returns whether the peer has begun or completed a TLS handshake.
    pub fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Returns whether the peer must complete a handshake, so that the handshake timeout applies.
    pub fn requires_handshake(&self) -> bool {
        match self {
            Self::Unknown { plaintext, .. } => *plaintext != PlaintextPolicy::Allowed,
            _ => self.is_handshake_pending(),
        }
    }

    /// Returns whether there is buffered data or an EOF to read, even if the socket is not readable.
    #[inline]
    pub fn has_unread(&self) -> bool {
        matches!(self, Self::Tls(stream) if stream.has_unread())
    }

    /// Returns whether encrypted records are waiting for the socket to become writable.
    #[inline]
    pub fn has_unsent(&self) -> bool {
        matches!(self, Self::Tls(stream) if stream.has_unsent())
    }

    /// Returns the transport's heap usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        if let Self::Tls(stream) = self { stream.memory_bytes() } else { 0 }
    }

    /// Reads once and passes up to `bytes_max` bytes to `sink`. Returns their number, or 0 at EOF.
    ///
    /// # Errors
    /// The errors of `recv`. Plaintext on a connection that requires TLS gives an error for which
    /// [`Transport::is_plaintext_error`] is true.
    #[cold]
    pub fn receive(
        &mut self,
        socket: &OwnedFd,
        bytes_max: usize,
        sink: &mut dyn FnMut(&[u8]),
    ) -> Result<usize, Errno> {
        if let Self::Tls(stream) = self {
            return stream.receive(socket, bytes_max, sink);
        }
        let mut first = [0; FIRST_READ_BYTES_MAX];
        let wanted = bytes_max.min(FIRST_READ_BYTES_MAX);
        let (count, _) = net::recv(socket, &mut first[..wanted], RecvFlags::DONTWAIT)?;
        let first = &first[..count];
        match std::mem::take(self) {
            Self::Unknown { acceptor, .. } if first.first() == Some(&TLS_HANDSHAKE_BYTE) => {
                let mut stream = TlsStream::accept(acceptor).map_err(|_| Errno::IO)?;
                let result = stream.feed(socket, first, bytes_max, sink);
                *self = Self::Tls(Box::new(stream));
                result
            }
            Self::Unknown { plaintext: PlaintextPolicy::Rejected, .. } if count > 0 => Err(PLAINTEXT_ERRNO),
            Self::Unknown { plaintext: PlaintextPolicy::RelaysOnly, .. }
                if count > 0 && !RELAY_HANDSHAKE_PREFIXES.iter().any(|begin| first.starts_with(begin)) =>
            {
                Err(PLAINTEXT_ERRNO)
            }
            _ => {
                sink(first);
                Ok(count)
            }
        }
    }

    /// Sends a TLS `close_notify` alert, if applicable, before the socket is closed.
    #[inline]
    pub fn close(&mut self, socket: &OwnedFd) {
        if let Self::Tls(stream) = self {
            stream.close(socket);
        }
    }

    /// Returns whether `error` means that [`Transport::receive`] rejected plaintext.
    pub fn is_plaintext_error(error: Errno) -> bool {
        error == PLAINTEXT_ERRNO
    }
}

/// The size of the first read, while the transport is still unknown.
const FIRST_READ_BYTES_MAX: usize = 4 << 10;

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;

    use rustls::server::ResolvesServerCertUsingSni;

    use super::*;
    use crate::settings::TlsSettings;
    use crate::suites::build_crypto_provider;

    #[test]
    fn remote_plaintext_is_accepted_only_for_a_relay_handshake() {
        let provider = Arc::new(build_crypto_provider(&TlsSettings::default()).unwrap());
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let resolver = Arc::new(ResolvesServerCertUsingSni::new());
        let acceptor = Arc::new(builder.unwrap().with_no_client_auth().with_cert_resolver(resolver));
        let introduction = |words: &[&str]| {
            let words_text: String =
                words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
            format!("*{}\r\n{words_text}", words.len())
        };
        for (input, is_accepted) in [
            (introduction(&["AUTH", "internal connection", "RELAY", "-", "token"]), true),
            (introduction(&["AUTH", "internal connection", "RELAY", "-", "token", "11211"]), true),
            (introduction(&["AUTH", "internal connection", "secret"]), false),
            ("get k\r\n".to_owned(), false),
        ] {
            let (mut theirs, ours) = UnixStream::pair().unwrap();
            theirs.write_all(input.as_bytes()).unwrap();
            let mut transport = Transport::Unknown {
                acceptor: Arc::clone(&acceptor),
                plaintext: PlaintextPolicy::RelaysOnly,
            };
            let mut taken = Vec::new();
            let result = transport.receive(&ours.into(), 1_000, &mut |bytes| taken.extend_from_slice(bytes));
            let expected = if is_accepted {
                (Ok(input.len()), input.as_bytes())
            } else {
                (Err(PLAINTEXT_ERRNO), &b""[..])
            };
            assert_eq!((result, taken.as_slice()), expected, "{input}");
        }
    }
}
