//! Redis and Valkey commands that are deliberately unsupported. docs/reference/compatibility.md lists
//! the same commands.

/// Each unsupported feature with its commands. A container command also covers its subcommands.
const COMMANDS: [(&str, &str); 5] = [
    (
        "arrays",
        "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop \
         arring arscan arseek arset",
    ),
    ("modules", "module|load module|loadex module|unload"),
    ("script debugger", "script|debug"),
    ("support for Redis's slot migration protocol", "cluster|migration cluster|syncslots trimslots"),
    (
        "Sentinel administration",
        "sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|info-cache \
         sentinel|is-master-down-by-addr sentinel|is-primary-down-by-addr sentinel|monitor sentinel|pending-scripts \
         sentinel|remove sentinel|reset sentinel|set sentinel|simulate-failure",
    ),
];

/// ACL categories of unsupported commands: arrays and time series.
const CATEGORIES: [&str; 2] = ["array", "timeseries"];

/// Returns the unsupported feature that a command belongs to, if any. Subcommands are named `container|name`.
/// Any name with a dot counts as a module's command, so callers must rule out registered commands.
pub fn unsupported_feature(name: &[u8]) -> Option<&'static str> {
    let container = name.split(|byte| *byte == b'|').next().unwrap_or_default();
    let matches_name =
        |known: &str| [name, container].iter().any(|name| known.as_bytes().eq_ignore_ascii_case(name));
    let found = COMMANDS.iter().find(|(_, names)| names.split(' ').any(matches_name));
    found.map(|(what, _)| *what).or_else(|| name.contains(&b'.').then_some("data types of modules"))
}

/// Returns whether an ACL category (without its `@`) contains only unsupported commands.
pub fn is_category_unsupported(name: &[u8]) -> bool {
    CATEGORIES.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subcommand_is_unsupported_if_it_or_its_parent_command_is_listed() {
        for (name, expected) in [
            ("TRIMSLOTS", true),
            ("Cluster|Migration", true),
            ("module|load", true),
            ("module", false),
            ("module|list", false),
            ("TS.ADD", true),
            ("nosuch", false),
        ] {
            assert_eq!(unsupported_feature(name.as_bytes()).is_some(), expected, "{name}");
        }
    }
}
