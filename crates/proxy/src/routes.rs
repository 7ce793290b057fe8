//! The nodes behind a port, and the resolution of an operation's destination to one of them.

use std::net::SocketAddr;

use pycluster_resp::slot::{SLOT_COUNT, SlotIndex, SlotSet};
use twox_hash::XxHash3_64;

/// How long the home shard may be unavailable before another shard takes over pub/sub. A failover is shorter,
/// so it moves the subscriptions only once.
const HOME_GRACE_US: u64 = 1_000_000;
const NO_OWNER: u16 = u16::MAX;

/// A node as the cluster view describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRoute {
    pub shard: String,
    pub run_id: String,
    /// The host as it appears in redirects and in the node's certificate.
    pub host: String,
    pub address: SocketAddr,
    /// Empty unless the node is on this host.
    pub unix_socket: String,
    pub is_primary: bool,
    pub is_available: bool,
    /// The inclusive slot ranges of a primary.
    pub slots: Vec<(u16, u16)>,
}

/// The destination of an operation. It is resolved again for each attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Slot(SlotIndex),
    /// The primary of the shard with this ID.
    Shard(u64),
    /// The incarnation with this ID.
    Node(u64),
    /// The primary that serves pub/sub and other commands without keys that need a fixed shard.
    Home,
    /// Any primary. `Backend::resolve` prefers one that is available and responsive.
    Any,
}

/// The result of resolving a [`Route`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// The node with this index.
    Node(usize),
    /// No node can serve the route, since this time if it is known.
    Unavailable(Option<u64>),
    /// The shard or incarnation has left the cluster.
    Gone,
}

/// A node, with the IDs by which routes name it.
#[derive(Debug)]
pub(crate) struct Node {
    pub route: NodeRoute,
    pub id: u64,
    pub shard_id: u64,
    unavailable_since_us: Option<u64>,
    /// The latest incarnation of this node since it became a primary. It is retained while the node is down.
    primary_incarnation: Option<u64>,
}

/// An immutable routing table.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// The primaries that serve slots, ordered by their first slot, and then the remaining nodes.
    pub nodes: Vec<Node>,
    primary_count: usize,
    owners: Vec<u16>,
    /// Increases whenever a slot gets another primary.
    pub epoch: u64,
    /// Increases whenever a primary is replaced by its own next incarnation instead of a replica.
    pub restarts: u64,
}

impl Routes {
    /// Returns the routes that follow `previous`, or `None` if nothing has changed.
    pub(crate) fn after(
        previous: &Self,
        mut nodes: Vec<NodeRoute>,
        is_sharded: bool,
        now_us: u64,
    ) -> Option<Self> {
        if !is_sharded {
            nodes
                .iter_mut()
                .filter(|node| node.is_primary)
                .for_each(|node| node.slots = vec![(0, SLOT_COUNT - 1)]);
        }
        let first_slot =
            |node: &NodeRoute| node.slots.iter().map(|range| range.0).min().filter(|_| node.is_primary);
        nodes.sort_by_key(|node| (first_slot(node).unwrap_or(SLOT_COUNT), node.address));
        if previous.nodes.iter().map(|node| &node.route).eq(&nodes) {
            return None;
        }
        let primary_count = nodes.iter().filter_map(first_slot).count();
        let mut owners = vec![NO_OWNER; SLOT_COUNT.into()];
        for (index, node) in nodes[..primary_count].iter().enumerate() {
            for slot in node.slots.iter().flat_map(|(first, last)| *first..=(*last).min(SLOT_COUNT - 1)) {
                owners[usize::from(slot)] = index as u16;
            }
        }
        let mut restarts = previous.restarts;
        let identify = |route: NodeRoute| {
            let shard_id = XxHash3_64::oneshot(route.shard.as_bytes());
            let primary = previous.primary_of(shard_id).map(|index| &previous.nodes[index]);
            let since_us = primary.and_then(|node| node.unavailable_since_us);
            let unavailable_since_us = (!route.is_available).then(|| since_us.unwrap_or(now_us));
            let id = XxHash3_64::oneshot(route.run_id.as_bytes());
            let earlier = primary
                .filter(|node| {
                    node.route.host == route.host && node.route.address.port() == route.address.port()
                })
                .and_then(|node| node.primary_incarnation);
            let primary_incarnation =
                (route.is_primary && !route.run_id.is_empty()).then_some(id).or(earlier);
            restarts += u64::from(earlier.is_some() && earlier != primary_incarnation);
            Node { id, shard_id, unavailable_since_us, primary_incarnation, route }
        };
        let mut routes = Self {
            nodes: nodes.into_iter().map(identify).collect(),
            primary_count,
            owners,
            epoch: previous.epoch,
            restarts,
        };
        let has_same_primaries =
            routes.primaries().iter().map(|node| node.id).eq(previous.primaries().iter().map(|node| node.id));
        routes.epoch += u64::from(!has_same_primaries || routes.owners != previous.owners);
        Some(routes)
    }

    /// Returns the primaries that serve slots.
    pub(crate) fn primaries(&self) -> &[Node] {
        &self.nodes[..self.primary_count]
    }

    /// Returns the slots that have a shard.
    pub(crate) fn assigned_slots(&self) -> SlotSet {
        SlotIndex::all()
            .zip(&self.owners)
            .filter(|(_, owner)| **owner != NO_OWNER)
            .map(|(slot, _)| slot)
            .collect()
    }

    #[inline]
    pub(crate) fn resolve(&self, route: Route, now_us: u64) -> Destination {
        let found = match route {
            Route::Slot(slot) => self
                .owners
                .get(slot.index())
                .filter(|owner| **owner != NO_OWNER)
                .map(|owner| usize::from(*owner)),
            Route::Home | Route::Any => self.home(now_us),
            Route::Shard(id) => match self.primary_of(id) {
                None if !self.nodes.iter().any(|node| node.shard_id == id) => return Destination::Gone,
                found => found,
            },
            Route::Node(id) => {
                match self.index_of(id).filter(|index| self.nodes[*index].route.is_available) {
                    None => return Destination::Gone,
                    found => found,
                }
            }
        };
        match found.map(|index| (index, self.nodes[index].unavailable_since_us)) {
            Some((index, None)) => Destination::Node(index),
            Some((_, since_us)) => Destination::Unavailable(since_us),
            None => Destination::Unavailable(None),
        }
    }

    /// Returns the index of the home shard's primary: the first shard that has not been down for long.
    pub(crate) fn home(&self, now_us: u64) -> Option<usize> {
        let is_usable =
            |node: &Node| node.unavailable_since_us.is_none_or(|since_us| now_us < since_us + HOME_GRACE_US);
        self.primaries().iter().position(is_usable).or((self.primary_count > 0).then_some(0))
    }

    /// Returns a route that stays with one slot of the current home shard, for a retry that needs its record.
    pub(crate) fn pinned_home(&self, now_us: u64) -> Route {
        let first = self.home(now_us).and_then(|index| self.nodes[index].route.slots.iter().min());
        first.and_then(|range| SlotIndex::new(range.0)).map_or(Route::Home, Route::Slot)
    }

    /// Returns one route per shard that serves slots. Without such a shard, the only route times out.
    pub(crate) fn all_shards(&self) -> Vec<Route> {
        let routes: Vec<_> = self.primaries().iter().map(|node| Route::Shard(node.shard_id)).collect();
        if routes.is_empty() { vec![Route::Home] } else { routes }
    }

    /// Returns [`Self::all_shards`], followed by a route for each of the other available nodes.
    pub(crate) fn all_nodes(&self) -> Vec<Route> {
        let others = self.nodes[self.primary_count..].iter().filter(|node| node.route.is_available);
        self.all_shards().into_iter().chain(others.map(|node| Route::Node(node.id))).collect()
    }

    pub(crate) fn index_of(&self, id: u64) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == id)
    }

    /// Returns the route to the `host:port` of a redirect. A node that listens on all addresses reports a host
    /// that differs from the view's, so the port alone decides if no host matches.
    pub(crate) fn redirect_target(&self, endpoint: &str) -> Option<Route> {
        let (host, port) = endpoint.rsplit_once(':')?;
        let port: u16 = port.parse().ok()?;
        let candidates = self.nodes.iter().filter(|node| node.route.address.port() == port);
        let best =
            candidates.max_by_key(|node| (node.route.host == host, !node.route.unix_socket.is_empty()))?;
        Some(Route::Shard(best.shard_id))
    }

    fn primary_of(&self, shard_id: u64) -> Option<usize> {
        self.nodes.iter().position(|node| node.shard_id == shard_id && node.route.is_primary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(shard: &str, port: u16, slots: &[(u16, u16)], is_available: bool) -> NodeRoute {
        NodeRoute {
            shard: shard.to_owned(),
            run_id: port.to_string(),
            host: "host".to_owned(),
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            unix_socket: String::new(),
            is_primary: !slots.is_empty(),
            is_available,
            slots: slots.to_vec(),
        }
    }

    #[test]
    fn outage_keeps_its_start_time_and_moves_the_home_shard_only_after_the_grace_period() {
        let nodes = |is_up, replica| {
            vec![
                node("b", 2, &[(100, 16_383)], true),
                node("a", 1, &[(0, 99)], is_up),
                node("a", replica, &[], true),
            ]
        };
        let healthy = Routes::after(&Routes::default(), nodes(true, 3), true, 0).unwrap();
        assert!(Routes::after(&healthy, nodes(true, 3), true, 0).is_none());
        let down = Routes::after(&healthy, nodes(false, 3), true, 10).unwrap();
        let still_down = Routes::after(&down, nodes(false, 4), true, 20).unwrap();
        let slot = Route::Slot(SlotIndex::new(99).unwrap());
        assert_eq!(still_down.resolve(slot, 30), Destination::Unavailable(Some(10)));
        assert_eq!(still_down.resolve(Route::Home, 30), Destination::Unavailable(Some(10)));
        assert_eq!(still_down.resolve(Route::Home, 10 + HOME_GRACE_US), Destination::Node(1));
        assert_eq!(still_down.epoch, healthy.epoch);
    }

    #[test]
    fn shard_route_follows_a_failover_and_ends_when_the_shard_leaves() {
        let before =
            Routes::after(&Routes::default(), vec![node("a", 1, &[(0, 16_383)], true)], true, 0).unwrap();
        let route = before.all_shards()[0];
        let promoted = Routes::after(&before, vec![node("a", 2, &[(0, 16_383)], true)], true, 0).unwrap();
        assert_eq!((promoted.resolve(route, 0), promoted.epoch), (Destination::Node(0), before.epoch + 1));
        let removed = Routes::after(&promoted, vec![node("b", 3, &[(0, 16_383)], true)], true, 0).unwrap();
        assert_eq!(removed.resolve(route, 0), Destination::Gone);
    }
}
