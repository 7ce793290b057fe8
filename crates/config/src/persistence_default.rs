//! The default that a cluster gives a store or a cache, until the user sets `appendonly`.

use crate::Config;
use crate::save_points::SavePoints;

/// Redis's save points, which a cluster's node has if the user has set only `appendonly`.
const REDIS_SAVE_POINTS: &str = "3600 1 300 100 60 10000";

/// The default that has determined `appendonly` (`persistence-default`). The supervisor assigns both together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PersistenceDefault {
    /// The user has set `appendonly`, or the node is not in a cluster.
    None,
    /// The node has an AOF.
    Store,
    /// The node has no AOF. Without save points, it saves only when it stops cleanly.
    Cache,
}

impl Config {
    /// Gives up the default if a change of the settings `names` is the user's choice of `appendonly`. The node then
    /// gets Redis's save points, unless the user has set `save`. Call this before the change.
    pub(crate) fn yield_persistence_default(&mut self, names: &[&str]) {
        let is_assignment = names.contains(&"persistence-default");
        if names.contains(&"save") {
            self.is_save_chosen = !is_assignment;
        }
        if names.contains(&"appendonly")
            && !is_assignment
            && self.persistence_default != PersistenceDefault::None
        {
            self.persistence_default = PersistenceDefault::None;
            if self.save.is_empty() && !self.is_save_chosen {
                self.save = SavePoints::parse(REDIS_SAVE_POINTS).expect("the constant is valid");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store_after(commands: &[&[(&str, &str)]]) -> [String; 3] {
        let mut config = Config::default();
        config.set_at_start([("persistence-default", "store"), ("appendonly", "yes")]).unwrap();
        for changes in commands {
            config.set_all(changes.iter().copied()).unwrap();
        }
        ["persistence-default", "save", "appendonly"].map(|name| config.get(name).unwrap())
    }

    #[test]
    fn save_decides_only_snapshots() {
        assert_eq!(store_after(&[&[("save", "")]]), ["store", "", "yes"]);
        assert_eq!(store_after(&[&[("save", "900 1")]]), ["store", "900 1", "yes"]);
    }

    #[test]
    fn explicit_appendonly_adds_the_save_points_of_redis_unless_save_is_set() {
        assert_eq!(store_after(&[&[("appendonly", "no")]]), ["none", REDIS_SAVE_POINTS, "no"]);
        assert_eq!(store_after(&[&[("appendonly", "yes")]]), ["none", REDIS_SAVE_POINTS, "yes"]);
        for save in ["", "900 1"] {
            assert_eq!(store_after(&[&[("save", save)], &[("appendonly", "no")]]), ["none", save, "no"]);
        }
    }

    #[test]
    fn other_settings_and_the_supervisor_keep_the_default() {
        assert_eq!(store_after(&[&[("appendfsync", "always")]]), ["store", "", "yes"]);
        assert_eq!(
            store_after(&[&[("appendonly", "no"), ("persistence-default", "cache")]]),
            ["cache", "", "no"]
        );
    }
}
