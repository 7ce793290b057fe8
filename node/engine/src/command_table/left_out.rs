//! Commands of other servers that are left out on purpose; docs/compatibility.md names the same.

/// What is missing, and the commands about it; one with subcommands stands for them too.
const COMMANDS: [(&str, &str); 6] = [
    (
        "vector sets",
        "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim",
    ),
    (
        "arrays",
        "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop \
         arring arscan arseek arset",
    ),
    ("modules", "module|load module|loadex module|unload"),
    ("debugger of scripts", "script|debug"),
    ("moves of slots in Redis's way", "cluster|migration cluster|syncslots trimslots"),
    (
        "Sentinel administration",
        "sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|info-cache \
         sentinel|is-master-down-by-addr sentinel|is-primary-down-by-addr sentinel|monitor sentinel|pending-scripts \
         sentinel|remove sentinel|reset sentinel|set sentinel|simulate-failure",
    ),
];

/// Categories of such commands: of arrays, and of the modules that come with Redis 8 and Valkey.
const CATEGORIES: [&str; 9] =
    ["array", "bloom", "cms", "cuckoo", "json", "search", "tdigest", "timeseries", "topk"];

/// What pycluster does not have, if that is why it lacks a command; a subcommand's name is `container|name`.
pub fn left_out(name: &[u8]) -> Option<&'static str> {
    let container = name.split(|byte| *byte == b'|').next().unwrap_or_default();
    let is_it =
        |known: &str| [name, container].iter().any(|name| known.as_bytes().eq_ignore_ascii_case(name));
    let found = COMMANDS.iter().find(|(_, names)| names.split(' ').any(is_it));
    found.map(|(what, _)| *what).or_else(|| name.contains(&b'.').then_some("data types of modules"))
}

/// Whether a category, named without its `@`, has only commands that are left out.
pub fn is_category_left_out(name: &[u8]) -> bool {
    CATEGORIES.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_table::CATEGORY_NAMES;
    use crate::commands::registry;

    #[test]
    fn what_is_left_out_is_not_there() {
        for spec in registry().all() {
            assert_eq!(left_out(spec.name.as_bytes()), None, "{}", spec.name);
        }
        assert!(!CATEGORY_NAMES.iter().any(|(_, name)| is_category_left_out(name.as_bytes())));
    }

    #[test]
    fn subcommands_are_left_out_alone_or_with_their_container() {
        for (name, expected) in [
            ("TRIMSLOTS", true),
            ("Cluster|Migration", true),
            ("module|load", true),
            ("module", false),
            ("module|list", false),
            ("FT.SEARCH", true),
            ("nosuch", false),
        ] {
            assert_eq!(left_out(name.as_bytes()).is_some(), expected, "{name}");
        }
    }
}
