//! Startup: resolves the address and detects whether the server is part of a cluster.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use crate::config::{Config, Topology};
use crate::error::RunError;
use crate::resp::{self, Value};
use crate::slots::{SlotRange, parse_slot_ranges};

/// Timeout for the initial connections.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const SLOTS_COMMAND: &[u8] = b"*2\r\n$7\r\nCLUSTER\r\n$5\r\nSLOTS\r\n";

/// Resolves the address and fetches the slot table, unless the topology is `Single`. The table is `None` for
/// a standalone server.
pub(crate) fn bootstrap(config: &Config) -> Result<(SocketAddr, Option<Vec<SlotRange>>), RunError> {
    let name = format!("{}:{}", config.host, config.port);
    let connect_error = |source| RunError::Connect { address: name.clone(), source };
    let mut addresses = (config.host.as_str(), config.port).to_socket_addrs().map_err(connect_error)?;
    let unresolved =
        || connect_error(io::Error::new(io::ErrorKind::NotFound, "the host name resolves to no address"));
    let first = addresses.next().ok_or_else(unresolved)?;
    let mut attempt = TcpStream::connect_timeout(&first, START_TIMEOUT).map(|stream| (stream, first));
    for address in addresses {
        if attempt.is_err() {
            attempt = TcpStream::connect_timeout(&address, START_TIMEOUT).map(|stream| (stream, address));
        }
    }
    let (stream, address) = attempt.map_err(connect_error)?;
    if !config.auth_command.is_empty()
        && let Value::Error(message) = send_command(&stream, &config.auth_command).map_err(connect_error)?
    {
        let message = String::from_utf8_lossy(&message).into_owned();
        return Err(RunError::Login { address: name, message });
    }
    if config.topology == Topology::Single {
        return Ok((address, None));
    }
    let reply = send_command(&stream, SLOTS_COMMAND).map_err(connect_error)?;
    let ranges = parse_slot_ranges(&reply).filter(|ranges| !ranges.is_empty());
    if ranges.is_none() && config.topology == Topology::Cluster {
        let message = match reply {
            Value::Error(error) => String::from_utf8_lossy(&error).into_owned(),
            _ => "it serves no slots".to_owned(),
        };
        return Err(RunError::NoCluster { address: name, message });
    }
    Ok((address, ranges))
}

/// Sends one command and waits for its reply.
fn send_command(mut stream: &TcpStream, command: &[u8]) -> io::Result<Value> {
    stream.set_read_timeout(Some(START_TIMEOUT))?;
    let deadline = Instant::now() + START_TIMEOUT;
    stream.write_all(command)?;
    let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidData, text);
    let mut bytes = Vec::new();
    let mut chunk = [0; 4096];
    loop {
        if let Some(reply) = resp::scan_reply(&bytes).map_err(|error| invalid(error.to_string()))? {
            return resp::parse(&bytes[..reply.len]).ok_or_else(|| invalid("malformed reply".to_owned()));
        }
        match stream.read(&mut chunk) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => bytes.extend_from_slice(&chunk[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted && Instant::now() < deadline => {}
            Err(error) => return Err(error),
        }
    }
}
