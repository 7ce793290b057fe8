//! Encrypts and decrypts the TLS records of one connection.
//!
//! Entire reply buffers are encrypted, up to the amount that the socket accepts. Decrypted input that does
//! not fit in the read buffer is processed in the next batch, because the socket does not signal it again.

use std::io::{self, BufRead, IoSlice, Write};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use rustix::io::Errno;
use rustix::net::{self, RecvFlags, SendAncillaryBuffer, SendFlags};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use super::certificate::Certificate;
use super::settings::UserNameField;

/// The maximum and minimum size of one socket read. A record can be decrypted only once it is complete.
const READ_BYTES_MAX: usize = 64 << 10;
const READ_BYTES_MIN: usize = 4 << 10;
/// The measured memory usage of an idle connection, in bytes.
const IDLE_MEMORY_BYTES: usize = 8 << 10;

/// A client-side or server-side TLS connection. The caller owns the socket.
#[derive(Debug)]
pub struct TlsStream {
    connection: Connection,
    /// Decrypted data that did not fit into the caller's buffer, starting at `unread_from`. Records are
    /// decrypted completely, and rustls buffers only one record.
    unread: Vec<u8>,
    unread_from: usize,
    /// No more input will arrive, but earlier data may still be unread.
    has_ended: bool,
    /// A write has failed, so nothing more can be sent.
    write_failed: bool,
    /// The TLS error that ended the connection, if any.
    error: Option<rustls::Error>,
}

impl TlsStream {
    /// Creates the server side of a connection.
    ///
    /// # Errors
    /// Fails if the system's random number generator is unavailable.
    pub fn accept(config: Arc<ServerConfig>) -> Result<Self, String> {
        let connection = ServerConnection::new(config).map_err(|error| error.to_string())?;
        Ok(Self::new(connection.into()))
    }

    /// Creates the client side of a connection to `host`, a DNS name or an IP address.
    ///
    /// # Errors
    /// Fails if `host` is invalid or the system's random number generator is unavailable.
    pub fn connect(config: Arc<ClientConfig>, host: &str) -> Result<Self, String> {
        let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
        let connection = ClientConnection::new(config, name).map_err(|error| error.to_string())?;
        Ok(Self::new(connection.into()))
    }

    fn new(connection: Connection) -> Self {
        Self {
            connection,
            unread: Vec::new(),
            unread_from: 0,
            has_ended: false,
            write_failed: false,
            error: None,
        }
    }

    /// Returns whether the handshake is still in progress.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Returns whether there is buffered data or an EOF to read, even if the socket is not readable.
    pub fn has_unread(&self) -> bool {
        !self.unread.is_empty() || self.has_ended
    }

    /// Returns whether encrypted records are waiting for the socket to become writable.
    pub fn has_unsent(&self) -> bool {
        self.connection.wants_write() && !self.write_failed
    }

    /// Returns the user names in the peer's certificate, in order of preference.
    pub fn peer_user_names(&self, by: UserNameField) -> Vec<String> {
        let peer_certificate = self.connection.peer_certificates().and_then(|chain| chain.first());
        let Some(certificate) =
            peer_certificate.and_then(|peer_certificate| Certificate::from_der(peer_certificate))
        else {
            return Vec::new();
        };
        match by {
            UserNameField::CommonName => certificate.common_name().into_iter().collect(),
            UserNameField::Uri => certificate.uris(),
            UserNameField::Off => Vec::new(),
        }
    }

    /// Returns whether the handshake has completed with a verified certificate of the peer.
    pub fn has_peer_certificate(&self) -> bool {
        !self.is_handshaking() && self.connection.peer_certificates().is_some_and(|chain| !chain.is_empty())
    }

    /// Returns the TLS error caused by the peer's input, if any.
    pub fn error(&self) -> Option<String> {
        self.error.as_ref().map(ToString::to_string)
    }

    /// Returns the approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + IDLE_MEMORY_BYTES + self.unread.capacity()
    }

    /// Reads from the socket once and passes up to `bytes_max` decrypted bytes to `sink`. Returns their
    /// number, or 0 at EOF.
    ///
    /// # Errors
    /// The errors of `recv`, including [`Errno::AGAIN`] if no decrypted data is available.
    /// [`Errno::CONNABORTED`] means that the input is not valid TLS or the peer is not authorised.
    pub fn receive(
        &mut self,
        socket: &OwnedFd,
        bytes_max: usize,
        sink: &mut dyn FnMut(&[u8]),
    ) -> Result<usize, Errno> {
        let taken = self.drain_unread(bytes_max, sink);
        if taken > 0 {
            return Ok(taken);
        }
        if self.has_ended {
            return self.eof_result();
        }
        let mut ciphertext = [const { MaybeUninit::uninit() }; READ_BYTES_MAX];
        // Read only as much as fits, so that only a previously started record can leave excess data.
        let wanted = bytes_max.clamp(READ_BYTES_MIN, READ_BYTES_MAX);
        let ((received, _), _) = net::recv(socket, &mut ciphertext[..wanted], RecvFlags::DONTWAIT)?;
        if received.is_empty() {
            return Ok(0);
        }
        self.feed(socket, received, bytes_max, sink)
    }

    /// Like [`TlsStream::receive`], for bytes that were already read. Data that directly follows a client's
    /// handshake is held until the next call, so that the client can be authenticated first.
    pub fn feed(
        &mut self,
        socket: &OwnedFd,
        ciphertext: &[u8],
        bytes_max: usize,
        sink: &mut dyn FnMut(&[u8]),
    ) -> Result<usize, Errno> {
        let is_server_handshake = self.is_handshaking() && matches!(self.connection, Connection::Server(_));
        let taken = self.decrypt(ciphertext, if is_server_handshake { 0 } else { bytes_max }, sink);
        // Send handshake responses or alerts. An error here recurs on the next send.
        let _ = self.flush(socket);
        if taken > 0 {
            Ok(taken)
        } else if self.has_ended && self.unread.is_empty() {
            self.eof_result()
        } else {
            Err(Errno::AGAIN)
        }
    }

    /// Decrypts records and passes up to `bytes_max` bytes to `sink`. Returns the number of bytes passed.
    pub fn decrypt(&mut self, mut ciphertext: &[u8], bytes_max: usize, sink: &mut dyn FnMut(&[u8])) -> usize {
        let mut taken = 0;
        while !ciphertext.is_empty() && !self.has_ended {
            // rustls refuses input here only if a record exceeds the maximum length.
            let state = match self.connection.read_tls(&mut ciphertext) {
                Ok(0) => Err(rustls::Error::General("TLS record is too long".to_owned())),
                Ok(_) => self.connection.process_new_packets(),
                Err(error) => Err(rustls::Error::General(error.to_string())),
            };
            match state {
                Ok(state) => self.has_ended = state.peer_has_closed(),
                Err(error) => {
                    self.error = Some(error);
                    self.has_ended = true;
                }
            }
            let mut reader = self.connection.reader();
            while let Ok(plaintext) = reader.fill_buf()
                && !plaintext.is_empty()
            {
                let (fits, rest) = plaintext.split_at(plaintext.len().min(bytes_max - taken));
                if !fits.is_empty() {
                    sink(fits);
                }
                self.unread.extend_from_slice(rest);
                taken += fits.len();
                let length = plaintext.len();
                reader.consume(length);
            }
        }
        taken
    }

    fn eof_result(&self) -> Result<usize, Errno> {
        if self.error.is_some() { Err(Errno::CONNABORTED) } else { Ok(0) }
    }

    /// Passes the data left over from earlier records to `sink`.
    fn drain_unread(&mut self, bytes_max: usize, sink: &mut dyn FnMut(&[u8])) -> usize {
        let left = &self.unread[self.unread_from..];
        let count = left.len().min(bytes_max);
        if count > 0 {
            sink(&left[..count]);
            self.unread_from += count;
        }
        if self.unread_from == self.unread.len() {
            (self.unread, self.unread_from) = (Vec::new(), 0);
        }
        count
    }

    /// Encrypts as much of `slices` as the send buffer allows and sends it. Returns the number of plaintext
    /// bytes accepted.
    ///
    /// # Errors
    /// The errors of `send`, including [`Errno::AGAIN`] while the socket is full.
    pub fn send(&mut self, socket: &OwnedFd, slices: &[IoSlice<'_>]) -> Result<usize, Errno> {
        self.flush(socket)?;
        let count = self.encrypt(slices)?;
        match self.flush(socket) {
            // The bytes are buffered and will be sent when the socket becomes writable.
            Ok(()) | Err(Errno::AGAIN) if count > 0 => Ok(count),
            Ok(()) => Err(Errno::AGAIN),
            Err(error) => Err(error),
        }
    }

    /// Encrypts as much of `slices` as the send buffer allows. Returns the number of plaintext bytes
    /// accepted.
    ///
    /// # Errors
    /// Returns [`Errno::PIPE`] if the connection is closed.
    pub fn encrypt(&mut self, slices: &[IoSlice<'_>]) -> Result<usize, Errno> {
        self.connection.writer().write_vectored(slices).map_err(|_| Errno::PIPE)
    }

    /// Takes the pending encrypted records, for a caller that writes to the socket itself.
    pub fn take_records(&mut self) -> Vec<u8> {
        let mut records = Vec::new();
        while self.connection.wants_write() {
            // Writing to a `Vec` cannot fail.
            let _ = self.connection.write_tls(&mut records);
        }
        records
    }

    /// Sends the pending encrypted records.
    ///
    /// # Errors
    /// The errors of `send`.
    pub fn flush(&mut self, socket: &OwnedFd) -> Result<(), Errno> {
        while self.connection.wants_write() && !self.write_failed {
            if let Err(error) = self.connection.write_tls(&mut SocketWriter(socket)) {
                let error = Errno::from_io_error(&error).unwrap_or(Errno::IO);
                self.write_failed = error != Errno::AGAIN;
                return Err(error);
            }
        }
        if self.write_failed { Err(Errno::PIPE) } else { Ok(()) }
    }

    /// Sends a `close_notify` alert if the socket has space for it.
    pub fn close(&mut self, socket: &OwnedFd) {
        self.connection.send_close_notify();
        // A peer that misses the alert still sees the connection close.
        let _ = self.flush(socket);
    }
}

/// A non-blocking `Write` adapter for a socket.
struct SocketWriter<'a>(&'a OwnedFd);

const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL.union(SendFlags::DONTWAIT);

impl Write for SocketWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::io::retry_on_intr(|| net::send(self.0, bytes, SEND_FLAGS))?)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if let [slice] = slices {
            return self.write(slice);
        }
        let send = || net::sendmsg(self.0, slices, &mut SendAncillaryBuffer::default(), SEND_FLAGS);
        Ok(rustix::io::retry_on_intr(send)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
