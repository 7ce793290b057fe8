//! The default that a cluster gives a store or a cache, until the user sets `save` or `appendonly`.

use crate::Config;
use crate::save_points::SavePoints;

/// Redis's save points, which a cluster's node has if the user has set only `appendonly`.
const REDIS_SAVE_POINTS: &str = "3600 1 300 100 60 10000";

/// The default that has determined `save` and `appendonly` (`persistence-default`). The supervisor assigns the
/// three settings together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PersistenceDefault {
    /// Both settings mean what they do in Redis.
    None,
    /// The node has an AOF.
    Store,
    /// Both settings are off, and the node saves only when it stops cleanly.
    Cache,
}

impl Config {
    /// Gives up the default if a change of the settings `names` is the user's choice of `save` or `appendonly`.
    /// Call this before the change, so that the setting that the user omits has Redis's default.
    pub(crate) fn yield_persistence_default(&mut self, names: &[&str]) {
        let is_chosen = names.iter().any(|name| matches!(*name, "save" | "appendonly"))
            && !names.contains(&"persistence-default");
        if is_chosen && self.persistence_default != PersistenceDefault::None {
            self.persistence_default = PersistenceDefault::None;
            self.save = SavePoints::parse(REDIS_SAVE_POINTS).expect("the constant is valid");
            self.aof.enabled = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store_after(changes: &[(&str, &str)]) -> [String; 3] {
        let mut config = Config::default();
        config.set_at_start([("persistence-default", "store"), ("appendonly", "yes")]).unwrap();
        config.set_all(changes.iter().copied()).unwrap();
        ["persistence-default", "save", "appendonly"].map(|name| config.get(name).unwrap())
    }

    #[test]
    fn explicit_save_or_appendonly_gives_the_other_setting_the_default_of_redis() {
        assert_eq!(store_after(&[("appendonly", "no")]), ["none", REDIS_SAVE_POINTS, "no"]);
        assert_eq!(store_after(&[("appendonly", "yes")]), ["none", REDIS_SAVE_POINTS, "yes"]);
        assert_eq!(store_after(&[("save", "")]), ["none", "", "no"]);
    }

    #[test]
    fn other_settings_and_the_supervisor_keep_the_default() {
        assert_eq!(store_after(&[("appendfsync", "always")]), ["store", "", "yes"]);
        assert_eq!(
            store_after(&[("appendonly", "no"), ("persistence-default", "cache")]),
            ["cache", "", "no"]
        );
    }
}
