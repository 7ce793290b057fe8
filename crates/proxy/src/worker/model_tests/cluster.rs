//! Scripted nodes, which crash, hang, refuse connections, and give up their role or their slots.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use pycluster_resp::slot::SLOT_COUNT;
use pycluster_testing::TempDir;
use rustix::net::{self, AddressFamily, SocketType};

use super::data::Data;
use super::dice::Dice;
use super::node_link::{Context, Fault, NodeLink};
use crate::NodeRoute;

/// Slots migrate in this many ranges of equal size.
const RANGES_COUNT: u16 = 4;

struct Node {
    shard: usize,
    run_id: usize,
    path: PathBuf,
    /// Holds a TCP port that refuses connections. The proxy tries it if the Unix socket refuses.
    tcp_socket: OwnedFd,
    listener: Option<UnixListener>,
    links: Vec<NodeLink>,
    is_primary: bool,
    is_alive: bool,
    fault: Fault,
    faulty_until_us: u64,
    hung_until_us: u64,
    /// When the node listens again, or when a dead primary is replaced.
    recovery_us: u64,
}

impl Node {
    fn address(&self) -> SocketAddr {
        net::getsockname(&self.tcp_socket).unwrap().try_into().unwrap()
    }
}

pub(super) struct Cluster {
    pub data: Data,
    nodes: Vec<Node>,
    /// The shard that owns each range of slots.
    owners: Vec<usize>,
    slots_version: u64,
    is_sharded: bool,
    incarnations_count: usize,
    directory: TempDir,
    /// The routes have changed since the proxy last got them.
    pub has_new_routes: bool,
}

impl Cluster {
    pub(super) fn new(shards_count: usize, is_sharded: bool) -> Self {
        let mut cluster = Self {
            data: Data::default(),
            nodes: Vec::new(),
            owners: (0..usize::from(RANGES_COUNT)).map(|range| range % shards_count).collect(),
            slots_version: 0,
            is_sharded,
            incarnations_count: 0,
            directory: TempDir::new(),
            has_new_routes: false,
        };
        (0..shards_count).for_each(|shard| cluster.start_primary(shard));
        cluster
    }

    pub(super) fn routes(&self) -> Vec<NodeRoute> {
        let route = |node: &Node| NodeRoute {
            shard: node.shard.to_string(),
            run_id: node.run_id.to_string(),
            host: "127.0.0.1".to_owned(),
            address: node.address(),
            unix_socket: node.path.to_str().unwrap().to_owned(),
            is_primary: node.is_primary,
            is_available: node.is_alive,
            slots: slots_of(&self.owners, node),
        };
        self.nodes.iter().map(route).collect()
    }

    /// Closes the links of a shard's nodes, and sets the fault that their next links get.
    pub(super) fn set_fault(&mut self, shard: usize, fault: Fault, until_us: u64) {
        for node in self.nodes.iter_mut().filter(|node| node.shard == shard) {
            (node.fault, node.faulty_until_us, node.links) = (fault, until_us, Vec::new());
        }
    }

    /// Makes all nodes lose their replies, also on the links that are open.
    pub(super) fn lose_replies(&mut self) {
        for node in &mut self.nodes {
            (node.fault, node.faulty_until_us) = (Fault::LosesReplies, u64::MAX);
        }
    }

    /// Returns whether all nodes are running and have no open link.
    pub(super) fn is_idle(&self, now_us: u64) -> bool {
        self.is_healthy(now_us) && self.nodes.iter().all(|node| node.links.is_empty())
    }

    /// Returns whether all faults have ended, and the proxy has the current routes.
    pub(super) fn is_healthy(&self, now_us: u64) -> bool {
        !self.has_new_routes
            && self.nodes.iter().all(|node| {
                node.listener.is_some()
                    && now_us >= node.hung_until_us.max(node.faulty_until_us)
                    && node.links.iter().all(|link| now_us >= link.stalled_until_us)
            })
    }

    /// Lets each node accept connections and serve its links.
    pub(super) fn step(&mut self, dice: &mut Dice, now_us: u64) {
        if dice.injects_fault(1) && dice.one_in(2) {
            self.inject_fault(dice, now_us);
        }
        while let Some(index) =
            self.nodes.iter().position(|node| !node.is_alive && now_us >= node.recovery_us)
        {
            let dead = self.nodes.remove(index);
            self.has_new_routes = true;
            if dead.is_primary {
                self.start_primary(dead.shard);
            }
        }
        for node in self.nodes.iter_mut().filter(|node| node.is_alive && now_us >= node.hung_until_us) {
            if node.listener.is_none() && now_us >= node.recovery_us {
                std::fs::remove_file(&node.path).unwrap();
                node.listener = Some(listen(&node.path));
            }
            while let Some(Ok((socket, _))) = node.listener.as_ref().map(UnixListener::accept) {
                node.links.push(NodeLink::new(socket));
            }
            let mut context = Context {
                data: &mut self.data,
                dice,
                fault: (now_us < node.faulty_until_us).then_some(node.fault),
                now_us,
                run_id: node.run_id,
                is_sharded: self.is_sharded,
                slots: slots_of(&self.owners, node),
                // Each process of a real node starts with a random version.
                slots_version: self.slots_version + ((node.run_id as u64) << 32),
                tcp_socket: &node.tcp_socket,
            };
            node.links.retain_mut(|link| link.step(&mut context));
        }
    }

    fn inject_fault(&mut self, dice: &mut Dice, now_us: u64) {
        let index = dice.below(self.nodes.len());
        let (until_us, node) = (now_us + dice.delay_us(), &mut self.nodes[index]);
        let shard = node.shard;
        match dice.below(8) {
            6 | 7 => {
                (node.fault, node.faulty_until_us) =
                    (dice.pick(&[Fault::StalledDisk, Fault::HeldKeys]), until_us)
            }
            5 => {
                (node.links, node.faulty_until_us) = (Vec::new(), until_us);
                node.fault = dice.pick(&[Fault::Full, Fault::LosesReplies]);
            }
            0 => node.hung_until_us = until_us,
            1 => (node.listener, node.recovery_us) = (None, until_us),
            2 if node.is_primary && node.is_alive => {
                node.is_primary = false;
                self.start_primary(shard);
            }
            3 if self.is_sharded => {
                self.owners[dice.below(RANGES_COUNT.into())] = shard;
                self.slots_version += 1;
            }
            _ => {
                self.data.lose_latest_read_records(node.run_id);
                (node.is_alive, node.listener, node.links, node.recovery_us) =
                    (false, None, Vec::new(), until_us)
            }
        }
        self.has_new_routes = true;
    }

    fn start_primary(&mut self, shard: usize) {
        self.incarnations_count += 1;
        let run_id = self.incarnations_count;
        let path = self.directory.path().join(run_id.to_string());
        let tcp_socket = net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        net::bind(&tcp_socket, &SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        self.nodes.push(Node {
            shard,
            run_id,
            listener: Some(listen(&path)),
            path,
            tcp_socket,
            links: Vec::new(),
            is_primary: true,
            is_alive: true,
            fault: Fault::Full,
            faulty_until_us: 0,
            hung_until_us: 0,
            recovery_us: 0,
        });
    }
}

fn listen(path: &Path) -> UnixListener {
    let listener = UnixListener::bind(path).unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

fn slots_of(owners: &[usize], node: &Node) -> Vec<(u16, u16)> {
    let size = SLOT_COUNT / RANGES_COUNT;
    let ranges =
        (0..RANGES_COUNT).filter(|range| node.is_primary && owners[usize::from(*range)] == node.shard);
    ranges.map(|range| (range * size, range * size + size - 1)).collect()
}
