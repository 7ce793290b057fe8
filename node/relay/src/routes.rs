//! Parses the routing messages from the bus. Each message lists all plain ports and their primaries, one per
//! line.

use std::net::{IpAddr, SocketAddr};

/// The primary of a plain port: one incarnation of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The node's listening address.
    pub address: SocketAddr,
    /// The token with which the relay authenticates. It differs for each incarnation.
    pub token: String,
    /// True if the node is on this host, where it accepts clients directly.
    pub is_here: bool,
}

/// A plain port and its primary, if it has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub port: u16,
    /// True if the port serves the memcached protocol.
    pub is_memcached: bool,
    pub owner: Option<Place>,
}

/// Parses a message. Each line is `PORT none`, `PORT here HOST NODEPORT TOKEN` or
/// `PORT away HOST NODEPORT TOKEN`, followed by `memcached` for a memcached port. Returns `None` if any line
/// is malformed.
pub fn parse(message: &[u8]) -> Option<Vec<Route>> {
    std::str::from_utf8(message).ok()?.lines().map(parse_line).collect()
}

fn parse_line(line: &str) -> Option<Route> {
    let (line, is_memcached) = match line.strip_suffix(" memcached") {
        Some(rest) => (rest, true),
        None => (line, false),
    };
    let words: Vec<&str> = line.split(' ').collect();
    let port = words.first()?.parse().ok()?;
    let owner = match words[1..] {
        ["none"] => None,
        [side @ ("here" | "away"), host, node_port, token] if !token.is_empty() => {
            let address = SocketAddr::new(host.parse::<IpAddr>().ok()?, node_port.parse().ok()?);
            Some(Place { address, token: token.to_owned(), is_here: side == "here" })
        }
        _ => return None,
    };
    Some(Route { port, is_memcached, owner })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_maps_a_port_to_its_primary() {
        let routes = parse(b"6379 away 10.0.0.2 7006 ab12\n6380 none\n6381 here ::1 7009 cd\n").unwrap();
        let place = |address: &str, token: &str, is_here| {
            Some(Place { address: address.parse().unwrap(), token: token.to_owned(), is_here })
        };
        let expected = [
            (6379, place("10.0.0.2:7006", "ab12", false)),
            (6380, None),
            (6381, place("[::1]:7009", "cd", true)),
        ];
        assert_eq!(routes, expected.map(|(port, owner)| Route { port, is_memcached: false, owner }));
        let routes = parse(b"11211 none memcached\n11212 away ::1 7009 cd memcached\n").unwrap();
        let place = place("[::1]:7009", "cd", false);
        let expected = [(11211, None), (11212, place)];
        assert_eq!(routes, expected.map(|(port, owner)| Route { port, is_memcached: true, owner }));
    }

    #[test]
    fn message_with_a_malformed_line_is_rejected() {
        for wrong in [
            "6379",
            "6379 away",
            "x none",
            "6379 away host 1 t",
            "6379 away ::1 70000 t",
            "6379 none x",
            "\n",
            "6379 away ::1 1 ",
        ] {
            assert_eq!(parse(format!("6380 none\n{wrong}\n").as_bytes()), None, "{wrong:?}");
        }
        assert_eq!(parse(b"\xff none\n"), None);
    }
}
