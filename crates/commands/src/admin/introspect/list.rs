//! COMMAND LIST and COMMAND COUNT.

use pycluster_protocol::{CATEGORY_NAMES, Category, CommandError, CommandSpec};
use pycluster_resp::glob;

use crate::call::{Call, CommandResult};
use crate::registry;

/// COMMAND COUNT
pub(super) fn count(call: &mut Call<'_>) -> CommandResult {
    call.reply.integer(registry().top_level().len() as i64);
    Ok(())
}

/// The FILTERBY option of COMMAND LIST.
enum Filter<'a> {
    All,
    /// The commands in an ACL category, or of a built-in module. An unknown name matches nothing.
    Category(Option<Category>),
    /// The commands whose name matches a glob pattern, ignoring case. Subcommands are named `container|name`.
    Pattern(&'a [u8]),
}

impl Filter<'_> {
    fn matches(&self, spec: &CommandSpec) -> bool {
        match self {
            Self::All => true,
            Self::Category(category) => category.is_some_and(|wanted| spec.categories().intersects(wanted)),
            Self::Pattern(pattern) => glob::matches(pattern, spec.name.as_bytes(), true),
        }
    }
}

/// COMMAND LIST [FILTERBY <MODULE name | ACLCAT category | PATTERN pattern>]
pub(super) fn list(call: &mut Call<'_>) -> CommandResult {
    let filter = parse_filter(call)?;
    let header = call.reply.begin_aggregate();
    let mut listed = 0;
    for spec in registry().all().filter(|spec| filter.matches(spec)) {
        call.reply.bulk(spec.name.as_bytes());
        listed += 1;
    }
    call.reply.end_array(header, listed);
    Ok(())
}

fn parse_filter<'a>(call: &Call<'a>) -> Result<Filter<'a>, CommandError> {
    let value = call.args.get(4);
    match call.args.len() {
        2 => Ok(Filter::All),
        5 if !call.is_keyword(2, "FILTERBY") => Err(CommandError::SYNTAX),
        5 if call.is_keyword(3, "MODULE") => {
            Ok(Filter::Category(match value.to_ascii_lowercase().as_slice() {
                b"rejson" => Some(Category::JSON),
                b"search" => Some(Category::SEARCH),
                b"bf" => Some(
                    Category::BLOOM | Category::CUCKOO | Category::CMS | Category::TOPK | Category::TDIGEST,
                ),
                _ => None,
            }))
        }
        5 if call.is_keyword(3, "ACLCAT") => {
            let named = CATEGORY_NAMES.iter().find(|(_, name)| name.as_bytes().eq_ignore_ascii_case(value));
            Ok(Filter::Category(named.map(|(category, _)| *category)))
        }
        5 if call.is_keyword(3, "PATTERN") => Ok(Filter::Pattern(value)),
        _ => Err(CommandError::SYNTAX),
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn command_list_includes_subcommands_and_filters_by_pattern_or_category() {
        let mut node = Node::standalone();
        let all = node.run("COMMAND LIST");
        assert!(all.contains("$7\r\ncommand\r\n") && all.contains("$12\r\ncommand|list\r\n"));
        node.expect(&[
            ("COMMAND LIST FILTERBY PATTERN mod*l?st", "*1\r\n$11\r\nmodule|list\r\n"),
            ("COMMAND LIST FILTERBY ACLCAT nosuch", "*0\r\n"),
            ("COMMAND LIST FILTERBY MODULE x", "*0\r\n"),
            ("COMMAND LIST FILTERBY x y", "-ERR syntax error\r\n"),
        ]);
        assert!(node.run("COMMAND LIST FILTERBY ACLCAT Dangerous").contains("module|list"));
    }
}
