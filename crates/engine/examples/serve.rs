//! Runs a node without Python: `cargo run --release --example serve -- PORT [--cluster] [NAME VALUE ...]`.
//!
//! Intended for benchmarks and for trying out commands. With `--cluster`, the node owns all slots. Settings
//! use their Redis names. Port 0 selects an ephemeral port. The node prints its port once it is listening,
//! and serves until it is killed.

use std::error::Error;
use std::io::Write;

use pycluster_engine::engine::Engine;
use pycluster_resp::slot::SLOT_COUNT;
use pycluster_server::Identity;
use pycluster_server::clients::ReplyValue;
use pycluster_server::cluster::ownership::Topology;
use rustix::event::{PollFd, PollFlags, poll};

/// Time budget of one event-loop iteration in microseconds, the same as in a real node process.
const ITERATION_BUDGET_US: u64 = 1_000;

fn main() -> Result<(), Box<dyn Error>> {
    let mut args: Vec<String> = std::env::args().skip(1).collect();
    let cluster = args.iter().any(|arg| arg == "--cluster");
    args.retain(|arg| arg != "--cluster");
    let port: u16 = args.first().ok_or("usage: serve PORT [--cluster] [NAME VALUE ...]")?.parse()?;
    let settings = args[1..].as_chunks().0.iter().map(|[name, value]| (name.as_str(), value.as_str()));
    let identity = Identity { node_id: "0".repeat(40), run_id: "1".repeat(40), cluster };
    let mut engine = Engine::new(identity, settings)?;
    if engine.config_get("appendonly").iter().any(|(_, value)| value == b"yes") {
        engine.load_aof(None)?;
    }
    let port = engine.listen("127.0.0.1", port)?;
    if cluster {
        let owners = vec![0; 2 * usize::from(SLOT_COUNT)];
        let endpoints = vec![("127.0.0.1".to_owned(), port)];
        engine.set_topology(Topology::new(&owners, endpoints, Some(0), false, None)?)?;
    }
    println!("{port}");
    std::io::stdout().flush()?;
    loop {
        let fd = engine.fd();
        let mut polled = [PollFd::new(&fd, PollFlags::IN)];
        poll(&mut polled, None)?;
        for request in engine.turn(ITERATION_BUDGET_US)? {
            engine.reply(
                request.id,
                &ReplyValue::Error(
                    "ERR this command needs the Python layer, which this example does not run".to_owned(),
                ),
            )?;
        }
    }
}
