//! A blocking connection to a primary, authenticated as one of the cluster's own processes.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use pycluster_protocol::{Challenge, INTERNAL_USER};
use pycluster_resp::frames::split_header;
use pycluster_resp::{Reply, parse_i64};
use pycluster_system::tcp_liveness::{configure_link, is_stalled, reset_on_close};
use pycluster_tls::LinkTlsConfig;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a stalled read or write checks whether it should give up.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
const LINE_BYTES_MAX: usize = 64 << 10;
const READ_BYTES: usize = 16 << 10;

/// The address at which the cluster's own processes reach a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.host, self.port)
    }
}

/// The secrets with which a new connection authenticates.
#[derive(Default)]
pub struct Credentials {
    /// The cluster secret, and during a rotation the previous secret on a second line.
    pub secrets: Vec<u8>,
    pub tls: LinkTlsConfig,
}

/// The contents of a simple or bulk string, or the text of an error reply.
pub(super) type Response = Result<Vec<u8>, Vec<u8>>;

/// Returns an error if a stalled operation should give up.
pub(super) type KeepWaiting<'a> = &'a dyn Fn() -> io::Result<()>;

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// A socket whose reads and writes fail once a partition has stalled it.
struct WatchedSocket(TcpStream);

impl WatchedSocket {
    fn fail_if_stalled(&self, error: io::Error) -> io::Error {
        if error.kind() != ErrorKind::WouldBlock || !is_stalled(&self.0) {
            return error;
        }
        reset_on_close(&self.0);
        io::Error::other("its host does not respond")
    }
}

impl Read for WatchedSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| self.fail_if_stalled(error))
    }
}

impl Write for WatchedSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).map_err(|error| self.fail_if_stalled(error))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// After an I/O error, the connection must be dropped.
pub(super) struct Connection {
    stream: Box<dyn Stream>,
    /// The bytes that have been received after the last complete reply.
    input: Vec<u8>,
}

impl Connection {
    /// Connects and authenticates. The node must prove that it has the secret too.
    pub(super) fn open(
        address: &Address,
        credentials: &Credentials,
        wait: KeepWaiting<'_>,
    ) -> io::Result<Self> {
        let socket = connect(address)?;
        socket.set_nodelay(true)?;
        configure_link(&socket);
        socket.set_read_timeout(Some(CHECK_INTERVAL))?;
        socket.set_write_timeout(Some(CHECK_INTERVAL))?;
        let stream: Box<dyn Stream> = match credentials.tls.connector_for(&socket) {
            Some(config) => {
                let name = ServerName::try_from(address.host.clone()).map_err(io::Error::other)?;
                let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
                Box::new(StreamOwned::new(tls, WatchedSocket(socket)))
            }
            None => Box::new(WatchedSocket(socket)),
        };
        let mut connection = Self { stream, input: Vec::new() };
        let mut rejection = Vec::new();
        for secret in credentials.secrets.split(|byte| *byte == b'\n') {
            match connection.log_in(secret, wait)? {
                Ok(_) => return Ok(connection),
                Err(error) => rejection = error,
            }
        }
        Err(io::Error::other(format!("the login failed: {}", String::from_utf8_lossy(&rejection))))
    }

    fn log_in(&mut self, secret: &[u8], wait: KeepWaiting<'_>) -> io::Result<Response> {
        let mut step = |name: &[u8], value: &str| {
            self.send(&encode_command(&[b"AUTH", INTERNAL_USER, name, value.as_bytes()]), wait)?;
            self.receive(0, wait)
        };
        let our_nonce = Challenge::new_nonce();
        let challenge = match step(b"CHALLENGE", &our_nonce)? {
            Ok(their_nonce) => Challenge::from_nonces(&our_nonce, &their_nonce),
            rejection => return Ok(rejection),
        };
        match step(b"PROOF", &challenge.caller_proof(secret))? {
            Ok(proof) if !challenge.is_node_proof(secret, &proof) => {
                Err(io::Error::other("the node does not have the cluster's secret"))
            }
            response => Ok(response),
        }
    }

    pub(super) fn send(&mut self, mut request: &[u8], wait: KeepWaiting<'_>) -> io::Result<()> {
        while !request.is_empty() {
            match retry_while_stalled(wait, || self.stream.write(request))? {
                0 => return Err(ErrorKind::WriteZero.into()),
                count => request = &request[count..],
            }
        }
        retry_while_stalled(wait, || self.stream.flush())
    }

    /// Reads one reply. A bulk string of more than `bytes_max` bytes fails with [`ErrorKind::FileTooLarge`].
    pub(super) fn receive(&mut self, bytes_max: usize, wait: KeepWaiting<'_>) -> io::Result<Response> {
        let invalid = || io::Error::other("it sent an invalid reply");
        let (kind, length, header_bytes) = loop {
            match split_header(&self.input) {
                Some((kind, line, header_bytes)) => break (kind, parse_i64(line), header_bytes),
                None if self.input.len() > LINE_BYTES_MAX => return Err(invalid()),
                None => self.read_more(wait)?,
            }
        };
        match kind {
            b'+' | b'-' if header_bytes > 2 => {
                let text = self.take(1, header_bytes - 2);
                Ok(if kind == b'+' { Ok(text) } else { Err(text) })
            }
            b'$' => {
                let length = length.and_then(|length| usize::try_from(length).ok()).ok_or_else(invalid)?;
                if length > bytes_max {
                    return Err(ErrorKind::FileTooLarge.into());
                }
                while self.input.len() < header_bytes + length + 2 {
                    self.read_more(wait)?;
                }
                Ok(Ok(self.take(header_bytes, header_bytes + length)))
            }
            _ => Err(invalid()),
        }
    }

    /// Removes the input up to the CRLF at `end`, and returns the bytes from `start` to `end`.
    fn take(&mut self, start: usize, end: usize) -> Vec<u8> {
        let rest = self.input.split_off(end + 2);
        self.input.truncate(end);
        self.input.drain(..start);
        std::mem::replace(&mut self.input, rest)
    }

    fn read_more(&mut self, wait: KeepWaiting<'_>) -> io::Result<()> {
        let mut buffer = [0; READ_BYTES];
        match retry_while_stalled(wait, || self.stream.read(&mut buffer))? {
            0 => return Err(io::Error::other("it closed the connection")),
            count => self.input.extend_from_slice(&buffer[..count]),
        }
        Ok(())
    }
}

pub(crate) fn encode_command(args: &[&[u8]]) -> Vec<u8> {
    let mut request = Reply::default();
    request.array(args.len());
    args.iter().for_each(|arg| request.bulk(arg));
    request.take_all()
}

fn connect(address: &Address) -> io::Result<TcpStream> {
    let mut result = Err(ErrorKind::AddrNotAvailable.into());
    for resolved in (address.host.as_str(), address.port).to_socket_addrs()? {
        result = result.or_else(|_| TcpStream::connect_timeout(&resolved, CONNECT_TIMEOUT));
    }
    result
}

fn retry_while_stalled<T>(
    wait: KeepWaiting<'_>,
    mut attempt: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    loop {
        match attempt() {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => wait()?,
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;

    use super::*;

    /// A stream that returns one byte per read, with a timeout before each byte.
    struct SlowStream(std::vec::IntoIter<u8>, bool);

    impl Read for SlowStream {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.1 = !self.1;
            if self.1 {
                return Err(ErrorKind::WouldBlock.into());
            }
            Ok(self.0.next().map(|byte| buffer[0] = byte).into_iter().count())
        }
    }

    impl Write for SlowStream {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn receiving(bytes: &[u8]) -> Connection {
        Connection { stream: Box::new(SlowStream(Vec::from(bytes).into_iter(), false)), input: Vec::new() }
    }

    const REPLIES: &[u8] = b"+OK\r\n$4\r\na\r\nb\r\n-ERR no\r\n$0\r\n\r\n$5\r\nlarge\r\n";

    #[test]
    fn replies_are_reassembled_and_limited_in_size() {
        let mut connection = receiving(REPLIES);
        let mut next = || connection.receive(4, &|| Ok(())).map_err(|error| error.kind());
        assert_eq!(next(), Ok(Ok(b"OK".to_vec())));
        assert_eq!(next(), Ok(Ok(b"a\r\nb".to_vec())));
        assert_eq!(next(), Ok(Err(b"ERR no".to_vec())));
        assert_eq!(next(), Ok(Ok(Vec::new())));
        assert_eq!(next(), Err(ErrorKind::FileTooLarge));
    }

    #[test]
    fn stalled_read_gives_up_on_request() {
        let result = receiving(REPLIES).receive(4, &|| Err(ErrorKind::TimedOut.into()));
        assert_eq!(result.unwrap_err().kind(), ErrorKind::TimedOut);
    }

    #[test]
    fn corrupt_replies_end_in_an_error() {
        let mut rng = Rng::from_seed(1);
        for _ in 0..2_000 {
            let mut bytes = REPLIES.to_vec();
            for _ in 0..3 {
                bytes[rng.next_below(REPLIES.len() as u64) as usize] =
                    b"$-+9\r\nx"[rng.next_below(7) as usize];
            }
            let mut connection = receiving(&bytes);
            assert!((0..bytes.len()).any(|_| connection.receive(1_000, &|| Ok(())).is_err()));
        }
    }
}
