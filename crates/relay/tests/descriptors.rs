//! Tests a relay at its open file limit. The limit is per process, so this test has its own binary.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::thread;
use std::time::Duration;

use pycluster_relay::relay::Relay;
use pycluster_system::descriptors::Role;
use rustix::process::{Resource, Rlimit, setrlimit};

#[test]
fn client_beyond_the_budget_gets_an_error() {
    let [listener, primary] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    listener.set_nonblocking(true).unwrap();
    let (address, primary_port) = (listener.local_addr().unwrap(), primary.local_addr().unwrap().port());
    let (routes, control) = UnixDatagram::pair().unwrap();
    routes.send(format!("{} away 127.0.0.1 {primary_port} token\n", address.port()).as_bytes()).unwrap();
    let (control, listeners) = (OwnedFd::from(control), [OwnedFd::from(listener)]);
    let (is_created, created) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let mut relay = Relay::new(&control, &listeners).unwrap();
        is_created.send(()).unwrap();
        relay.run().unwrap();
    });
    created.recv().unwrap();
    let limit = Some(Role::Forwarder.limit_for(3));
    setrlimit(Resource::Nofile, Rlimit { current: limit, maximum: limit }).unwrap();

    let _admitted = [(); 3].map(|()| (TcpStream::connect(address).unwrap(), primary.accept().unwrap()));
    let mut refused = TcpStream::connect(address).unwrap();
    refused.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let mut reply = String::new();
    refused.read_to_string(&mut reply).unwrap();
    assert_eq!(reply, "-ERR max number of clients reached\r\n");
}
