//! A panic closes only the connection that was being served.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;

use pycluster_commands::command_tables;

use super::cluster::Cluster;
use super::dice::Dice;
use super::port::Port;
use super::{START_US, port_options};
use crate::Purpose;
use crate::backend::Lane;

/// One client's first `get` and its response.
const GET: &[u8] = b"get {0}:1:1:0\r\n";
const VALUE: &[u8] = b"VALUE 1:0:0:\r\nEND\r\n";

struct Fixture {
    cluster: Cluster,
    port: Port,
    dice: Dice,
}

impl Fixture {
    /// Starts a memcached port at which the command `panic` panics.
    fn new() -> Self {
        let mut options = port_options(Purpose::General, true, true);
        options.commands.text_verb = |name| {
            assert_ne!(name, b"panic", "injected");
            (command_tables().text_verb)(name)
        };
        let cluster = Cluster::new(1, true);
        Self { port: Port::new(options, cluster.routes(), START_US), cluster, dice: Dice::new(0) }
    }

    fn connect(&mut self) -> UnixStream {
        let mut client = self.port.connect();
        client.set_nonblocking(true).unwrap();
        client.write_all(GET).unwrap();
        assert_eq!(self.receive(&mut client), (VALUE.to_vec(), false));
        client
    }

    /// Returns what a client has received once nothing is in flight, and whether it has been disconnected.
    fn receive(&mut self, client: &mut UnixStream) -> (Vec<u8>, bool) {
        for _ in 0..50 {
            self.port.step(START_US);
            self.cluster.step(&mut self.dice, START_US);
        }
        let mut received = Vec::new();
        let is_open =
            client.read_to_end(&mut received).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        (received, !is_open)
    }

    fn stat(&self, name: &str) -> u64 {
        self.port.shared.stats().iter().find(|stat| stat.0 == name).unwrap().1
    }
}

#[test]
fn panic_in_a_request_closes_only_its_client() {
    let mut fixture = Fixture::new();
    let (mut bystander, mut culprit) = (fixture.connect(), fixture.connect());
    bystander.write_all(GET).unwrap();
    culprit.write_all(b"panic\r\n").unwrap();
    assert_eq!(fixture.receive(&mut culprit), (Vec::new(), true));
    assert_eq!(fixture.receive(&mut bystander), (VALUE.to_vec(), false));
    assert_eq!(["panics", "connected_clients", "retries"].map(|name| fixture.stat(name)), [1, 1, 0]);
}

#[test]
fn panic_in_a_reply_leaves_the_later_replies_of_the_shared_link_intact() {
    let mut fixture = Fixture::new();
    let (mut culprit, mut bystander) = (fixture.connect(), fixture.connect());
    for client in [&mut culprit, &mut bystander] {
        client.write_all(GET).unwrap();
        fixture.port.step(START_US);
    }
    fixture.port.workers[0].clients.values_mut().next().unwrap().batch.operations.clear();
    fixture.cluster.step(&mut fixture.dice, START_US);
    assert_eq!(fixture.receive(&mut culprit), (Vec::new(), true));
    assert_eq!(fixture.receive(&mut bystander), (VALUE.to_vec(), false));
    assert_eq!(["panics", "connected_clients", "retries"].map(|name| fixture.stat(name)), [1, 1, 0]);
}

#[test]
fn panic_in_the_middle_of_a_request_replaces_the_shared_link() {
    let mut fixture = Fixture::new();
    let (mut culprit, mut bystander) = (fixture.connect(), fixture.connect());
    bystander.write_all(GET).unwrap();
    fixture.port.step(START_US);
    let worker = &mut fixture.port.workers[0];
    let key = worker.clients.values_mut().next().unwrap().key;
    worker.with_client(key, |client, backend| {
        let mut operation =
            crate::client::Operation::new(crate::routes::Route::Any, crate::client::Kind::Read);
        // The array header is written before this range is found to be invalid.
        (operation.body, operation.arg_count, operation.lane) = (0..1_000, 2, Lane::Shared);
        client.batch.operations.push(operation);
        client.advance(backend);
    });
    bystander.write_all(GET).unwrap();
    assert_eq!(fixture.receive(&mut culprit), (Vec::new(), true));
    assert_eq!(fixture.receive(&mut bystander), (VALUE.repeat(2), false));
    assert_eq!(["panics", "connected_clients", "retries"].map(|name| fixture.stat(name)), [1, 1, 1]);
}
