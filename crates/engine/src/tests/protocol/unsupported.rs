//! Tests of `unsupported` on a running node.

use pycluster_commands::registry;
use pycluster_protocol::{CATEGORY_NAMES, is_category_unsupported, unsupported_feature};

#[test]
fn unsupported_commands_and_categories_are_not_registered() {
    for spec in registry().all() {
        let name = spec.name.replace('.', "");
        assert_eq!(unsupported_feature(name.as_bytes()), None, "{}", spec.name);
    }
    assert!(!CATEGORY_NAMES.iter().any(|(_, name)| is_category_unsupported(name.as_bytes())));
}
