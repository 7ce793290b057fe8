//! The simulation's end of a connection to the proxy. A Unix socket delivers at once, so a seed replays exactly.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;

use super::dice::Dice;

pub(super) struct Peer {
    pub socket: UnixStream,
    pub input: Vec<u8>,
    pub output: Vec<u8>,
    pub has_eof: bool,
}

impl Peer {
    pub(super) fn new(socket: UnixStream) -> Self {
        socket.set_nonblocking(true).unwrap();
        Self { socket, input: Vec::new(), output: Vec::new(), has_eof: false }
    }

    pub(super) fn receive(&mut self) {
        let result = self.socket.read_to_end(&mut self.input);
        self.has_eof = !result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    }

    /// Sends the output, and sometimes only a part of it. A closed socket discards it.
    pub(super) fn send(&mut self, dice: &mut Dice) {
        if self.output.is_empty() {
            return;
        }
        let length = if dice.one_in(4) { 1 + dice.below(self.output.len()) } else { self.output.len() };
        match self.socket.write(&self.output[..length]) {
            Ok(count) => drop(self.output.drain(..count)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => self.output.clear(),
        }
    }
}
