//! The floor server: the least work with which a server can answer RESP commands.
//!
//! Its CPU time per request is the kernel's cost of the socket calls, which no server that uses epoll avoids.

use std::convert::Infallible;
use std::io;
use std::net::TcpListener;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};

const EVENTS_MAX: usize = 256;
const READ_BYTES: usize = 64 * 1024;
/// Maximum number of replies per write. A deeper pipeline takes several writes.
const REPLIES_PER_WRITE: usize = 256;
const BACKLOG: i32 = 4096;
const LISTENER_TOKEN: u64 = u64::MAX;

/// Answers every command with `reply`, using one read and one write per readable connection.
///
/// Each `*` in the input counts as a command, so keys and values must not contain that byte. An inline
/// `INFO stats` returns the number of commands. Writes block, so a client that does not read its replies
/// stalls the server.
///
/// # Errors
///
/// Returns only if accepting or polling fails.
pub fn serve_fixed_reply(listener: &TcpListener, reply: &[u8]) -> io::Result<Infallible> {
    // The standard library's backlog is too short for hundreds of clients that connect at once.
    rustix::net::listen(listener, BACKLOG)?;
    let poller = epoll::create(CreateFlags::CLOEXEC)?;
    epoll::add(&poller, listener, EventData::new_u64(LISTENER_TOKEN), EventFlags::IN)?;
    let replies = reply.repeat(REPLIES_PER_WRITE);
    let mut input = vec![0; READ_BYTES];
    let mut events = Vec::with_capacity(EVENTS_MAX);
    let mut clients_by_fd: Vec<Option<OwnedFd>> = Vec::new();
    let mut commands = 0;
    loop {
        events.clear();
        match epoll::wait(&poller, spare_capacity(&mut events), None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        for event in &events {
            let token = event.data.u64();
            if token == LISTENER_TOKEN {
                let (client, _) = listener.accept()?;
                client.set_nodelay(true)?;
                let fd = client.as_raw_fd() as usize;
                epoll::add(&poller, &client, EventData::new_u64(fd as u64), EventFlags::IN)?;
                clients_by_fd.resize_with(clients_by_fd.len().max(fd + 1), || None);
                clients_by_fd[fd] = Some(client.into());
            } else {
                // Closing the socket also removes it from the epoll set.
                clients_by_fd[token as usize]
                    .take_if(|client| answer(client, &mut input, &replies, &mut commands).is_err());
            }
        }
    }
}

/// Reads once and answers the commands that arrived. An error means that the client has disconnected.
fn answer(client: &OwnedFd, input: &mut [u8], replies: &[u8], commands: &mut usize) -> Result<(), Errno> {
    let (length, _) = recv(client, &mut *input, RecvFlags::empty())?;
    if length == 0 {
        return Err(Errno::CONNRESET);
    }
    if &input[..length] == b"INFO stats\r\n" {
        let field = format!("total_commands_processed:{commands}\r\n");
        let stats = format!("${}\r\n{field}\r\n", field.len());
        return send(client, stats.as_bytes(), SendFlags::NOSIGNAL).map(drop);
    }
    let count = memchr::memchr_iter(b'*', &input[..length]).count();
    *commands += count;
    let total = count * (replies.len() / REPLIES_PER_WRITE);
    let mut sent = 0;
    while sent < total {
        let start = sent % replies.len();
        let end = replies.len().min(start + total - sent);
        sent += send(client, &replies[start..end], SendFlags::NOSIGNAL)?;
    }
    Ok(())
}
