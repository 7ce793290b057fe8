//! The network side of `MIGRATE`: one blocking connection to the target server, on its own thread.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use pycluster_resp::frames::split_header;
use pycluster_tls::LinkTlsConfig;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

/// Maximum length of a reply line. No valid reply to these commands is longer.
const LINE_BYTES_MAX: u64 = 64 << 10;
/// The time that a transfer with WAITAOF adds to its read timeout. Redis fsyncs only once a second.
const FSYNC_DELAY: Duration = Duration::from_secs(2);
/// The errors with which a target reports that it has no AOF, or no WAITAOF.
const NO_AOF_ERRORS: [&str; 2] = ["ERR WAITAOF cannot be used when numlocal is set", "ERR unknown command"];
const READ_ERROR: &str = "IOERR error or timeout reading to target instance";

/// The target address and the commands to send.
#[derive(Debug)]
pub struct Transfer {
    pub host: String,
    pub port: u16,
    /// The timeout for connecting and for each read or write.
    pub timeout: Duration,
    /// The preamble commands, followed by one command per key. Each gets a one-line reply.
    pub request: Vec<u8>,
    pub preamble_count: usize,
    pub key_count: usize,
    /// Whether `request` ends with WAITAOF. The keys then count as stored only once the target has fsynced them.
    pub awaits_fsync: bool,
    pub security: LinkTlsConfig,
}

/// The result of a transfer.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// For each key that got a reply, whether the target stored it.
    pub stored: Vec<bool>,
    /// The first error, formatted as the reply for the client.
    pub error: Option<String>,
}

impl Transfer {
    /// Sends the keys and waits for the replies.
    pub fn run(self) -> Outcome {
        let mut outcome = Outcome::default();
        if let Err(error) = self.exchange(&mut outcome) {
            outcome.error.get_or_insert(error);
            if self.awaits_fsync {
                outcome.stored.clear();
            }
        }
        outcome
    }

    fn exchange(&self, outcome: &mut Outcome) -> Result<(), String> {
        let addresses = (self.host.as_str(), self.port).to_socket_addrs();
        let address = addresses.ok().and_then(|mut addresses| addresses.next());
        let address = address.ok_or("IOERR error or timeout connecting to the client")?;
        let stream = self.send(address).map_err(|_| "IOERR error or timeout writing to target instance")?;
        let mut replies = BufReader::new(stream);
        for index in 0..self.preamble_count + self.key_count {
            let (kind, text) = read_line(&mut replies).map_err(|_| READ_ERROR)?;
            let accepted = kind == b'+';
            if !accepted {
                outcome
                    .error
                    .get_or_insert_with(|| format!("ERR Target instance replied with error: {text}"));
            }
            if index >= self.preamble_count {
                // Keys count only if the preamble succeeded. Otherwise they went to the wrong database or
                // user.
                outcome.stored.push(accepted);
            } else if !accepted {
                return Ok(());
            }
        }
        if self.awaits_fsync { read_fsync_reply(&mut replies) } else { Ok(()) }
    }

    fn send(&self, address: SocketAddr) -> io::Result<Box<dyn Read>> {
        let mut stream = TcpStream::connect_timeout(&address, self.timeout)?;
        stream.set_nodelay(true)?;
        let fsync_delay = if self.awaits_fsync { FSYNC_DELAY } else { Duration::ZERO };
        stream.set_read_timeout(Some(self.timeout + fsync_delay))?;
        stream.set_write_timeout(Some(self.timeout))?;
        if let Some(config) = self.security.connector_for(&stream) {
            let name = ServerName::from(address.ip());
            let connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
            let mut stream = StreamOwned::new(connection, stream);
            stream.write_all(&self.request)?;
            stream.flush()?;
            return Ok(Box::new(stream));
        }
        stream.write_all(&self.request)?;
        Ok(Box::new(stream))
    }
}

/// Reads the reply to WAITAOF. Fails unless the target has fsynced its AOF, or has none.
fn read_fsync_reply(replies: &mut impl BufRead) -> Result<(), String> {
    let (kind, text) = read_line(replies).map_err(|_| READ_ERROR)?;
    let is_saved = match kind {
        b'*' => read_line(replies).map_err(|_| READ_ERROR)?.1 == "1",
        _ if NO_AOF_ERRORS.iter().any(|error| text.starts_with(error)) => true,
        _ => return Err(format!("ERR Target instance replied with error: {text}")),
    };
    if is_saved { Ok(()) } else { Err("IOERR the target instance has not saved the keys".to_owned()) }
}

/// Reads a one-line reply, and returns its type byte and its text.
fn read_line(replies: &mut impl BufRead) -> io::Result<(u8, String)> {
    let mut line = Vec::new();
    replies.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    let (kind, text, _) = split_header(&line).ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((kind, String::from_utf8_lossy(text).into_owned()))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Transfers two keys to a mock server that sends `replies`: one for the preamble and one per key.
    fn transfer_to_mock(replies: &'static [u8]) -> Outcome {
        run_against_mock(replies, false)
    }

    fn run_against_mock(replies: &'static [u8], awaits_fsync: bool) -> Outcome {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.read_exact(&mut [0; 7]).unwrap();
            stream.write_all(replies).unwrap();
        });
        let transfer = Transfer {
            host: "127.0.0.1".to_owned(),
            port,
            timeout: Duration::from_secs(10),
            request: b"request".to_vec(),
            preamble_count: 1,
            key_count: 2,
            awaits_fsync,
            security: LinkTlsConfig::default(),
        };
        let outcome = transfer.run();
        server.join().unwrap();
        outcome
    }

    #[test]
    fn keys_count_as_stored_only_if_the_target_has_fsynced_them_or_has_no_aof() {
        let cases: [(&[u8], bool); 5] = [
            (b"+OK\r\n+OK\r\n+OK\r\n*2\r\n:1\r\n:0\r\n", true),
            (b"+OK\r\n+OK\r\n+OK\r\n-ERR WAITAOF cannot be used when numlocal is set but\r\n", true),
            (b"+OK\r\n+OK\r\n+OK\r\n*2\r\n:0\r\n:0\r\n", false),
            (b"+OK\r\n+OK\r\n+OK\r\n-UNBLOCKED force unblock\r\n", false),
            (b"+OK\r\n+OK\r\n+OK\r\n", false),
        ];
        for (replies, is_stored) in cases {
            let Outcome { stored, error } = run_against_mock(replies, true);
            assert_eq!((stored.contains(&true), error.is_none()), (is_stored, is_stored), "{error:?}");
        }
    }

    #[test]
    fn migrate_result_reports_the_stored_keys_and_the_first_error() {
        let error = |text: &str| Some(text.to_owned());
        assert_eq!(
            transfer_to_mock(b"+OK\r\n+OK\r\n+OK\r\n"),
            Outcome { stored: vec![true, true], error: None }
        );
        let busy = "ERR Target instance replied with error: BUSYKEY Target key name already exists.";
        assert_eq!(
            transfer_to_mock(b"+OK\r\n-BUSYKEY Target key name already exists.\r\n+OK\r\n"),
            Outcome { stored: vec![false, true], error: error(busy) }
        );
        let denied = "ERR Target instance replied with error: NOAUTH Authentication required.";
        assert_eq!(
            transfer_to_mock(b"-NOAUTH Authentication required.\r\n"),
            Outcome { stored: vec![], error: error(denied) }
        );
        let read_error = "IOERR error or timeout reading to target instance";
        assert_eq!(
            transfer_to_mock(b"+OK\r\n+OK\r\n+O"),
            Outcome { stored: vec![true], error: error(read_error) }
        );
    }
}
