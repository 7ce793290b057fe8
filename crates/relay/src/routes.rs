//! Parses the routing messages from the bus. Each message lists all plain ports and their primaries, one per
//! line.

use std::net::{IpAddr, SocketAddr};

/// The primary of a plain port: one incarnation of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Primary {
    /// The node's listening address.
    pub address: SocketAddr,
    /// The token with which the relay authenticates. It differs for each incarnation.
    pub token: String,
    /// True if the node is on this host, where it accepts clients directly.
    pub is_local: bool,
}

/// A plain port and its primary, if it has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub port: u16,
    /// True if the port serves the memcached protocol.
    pub is_memcached: bool,
    pub primary: Option<Primary>,
}

/// Parses a message. Each line is `PORT none`, `PORT here HOST NODEPORT TOKEN` or
/// `PORT away HOST NODEPORT TOKEN`, followed by `memcached` for a memcached port. Returns `None` if any line
/// is malformed.
pub fn parse(message: &[u8]) -> Option<Vec<Route>> {
    std::str::from_utf8(message).ok()?.lines().map(parse_line).collect()
}

/// Parses the message `node-timeout MILLISECONDS`.
pub(crate) fn parse_node_timeout(message: &[u8]) -> Option<u64> {
    std::str::from_utf8(message).ok()?.strip_prefix("node-timeout ")?.trim_end().parse().ok()
}

fn parse_line(line: &str) -> Option<Route> {
    let (line, is_memcached) = match line.strip_suffix(" memcached") {
        Some(rest) => (rest, true),
        None => (line, false),
    };
    let fields: Vec<&str> = line.split(' ').collect();
    let port = fields.first()?.parse().ok()?;
    let primary = match fields[1..] {
        ["none"] => None,
        [side @ ("here" | "away"), host, node_port, token] if !token.is_empty() => {
            let address = SocketAddr::new(host.parse::<IpAddr>().ok()?, node_port.parse().ok()?);
            Some(Primary { address, token: token.to_owned(), is_local: side == "here" })
        }
        _ => return None,
    };
    Some(Route { port, is_memcached, primary })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_maps_a_port_to_its_primary() {
        let routes = parse(b"6379 away 10.0.0.2 7006 ab12\n6380 none\n6381 here ::1 7009 cd\n").unwrap();
        let make_primary = |address: &str, token: &str, is_local| {
            Some(Primary { address: address.parse().unwrap(), token: token.to_owned(), is_local })
        };
        let expected = [
            (6379, make_primary("10.0.0.2:7006", "ab12", false)),
            (6380, None),
            (6381, make_primary("[::1]:7009", "cd", true)),
        ];
        assert_eq!(routes, expected.map(|(port, primary)| Route { port, is_memcached: false, primary }));
        let routes = parse(b"11211 none memcached\n11212 away ::1 7009 cd memcached\n").unwrap();
        let make_primary = make_primary("[::1]:7009", "cd", false);
        let expected = [(11211, None), (11212, make_primary)];
        assert_eq!(routes, expected.map(|(port, primary)| Route { port, is_memcached: true, primary }));
    }

    #[test]
    fn message_with_a_malformed_line_is_rejected() {
        for malformed in [
            "6379",
            "6379 away",
            "x none",
            "6379 away host 1 t",
            "6379 away ::1 70000 t",
            "6379 none x",
            "\n",
            "6379 away ::1 1 ",
        ] {
            assert_eq!(parse(format!("6380 none\n{malformed}\n").as_bytes()), None, "{malformed:?}");
        }
        assert_eq!(parse(b"\xff none\n"), None);
    }
}
