//! COMMAND and MODULE: introspection of the command table.

mod arguments;
mod docs;
mod getkeys;
mod info;
mod list;
mod module;
mod usage;

use pycluster_protocol::{Category, Flags, Group};

use self::docs::docs;
use self::getkeys::{getkeys, getkeysandflags};
use self::info::{command, info};
use self::list::{count, list};
use self::module::module_list;
use crate::shared::help;
use crate::{Command, Handler};

const UNORDERED_OUTPUT_TIPS: &[&str] = &["nondeterministic_output_order"];
const LOADING_STALE_FLAGS: Flags = Flags::LOADING.union(Flags::STALE);

const fn row(name: &'static str, arity: i32, since: &'static str, handler: Handler) -> Command {
    Command::new(name, arity, Group::Server, handler)
        .flags(LOADING_STALE_FLAGS)
        .with_categories(Category::CONNECTION)
        .with_docs(since, "")
}

pub(crate) const TABLES: &[&[Command]] = &[TABLE];

const TABLE: &[Command] = &[
    Command::container(
        "command",
        Group::Server,
        &[
            row("command|count", 2, "2.8.13", count).with_docs("2.8.13", "Return the number of commands."),
            row("command|docs", -2, "7.0.0", docs)
                .tips(UNORDERED_OUTPUT_TIPS)
                .usage("[command-name [command-name ...]]")
                .with_docs(
                    "7.0.0",
                    "Return the summaries and arguments of the given commands (all by default).",
                ),
            row("command|getkeys", -3, "2.8.13", getkeys)
                .usage("command [arg [arg ...]]")
                .with_docs("2.8.13", "Return the keys that a given command line would access."),
            row("command|getkeysandflags", -3, "7.0.0", getkeysandflags)
                .usage("command [arg [arg ...]]")
                .with_docs(
                    "7.0.0",
                    "Return the keys that a given command line would access, with their access flags.",
                ),
            help::row("command|help", Group::Server, "5.0.0").with_categories(Category::CONNECTION),
            row("command|info", -2, "2.8.13", info)
                .tips(UNORDERED_OUTPUT_TIPS)
                .usage("[command-name [command-name ...]]")
                .with_docs(
                    "2.8.13",
                    "Return the arity, flags, ACL categories and key positions of the given commands \
                         (all by default).",
                ),
            row("command|list", -2, "7.0.0", list)
                .tips(UNORDERED_OUTPUT_TIPS)
                .usage("[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]")
                .with_docs("7.0.0", "List command names, optionally filtered."),
        ],
    )
    .default_handler(command)
    .flags(LOADING_STALE_FLAGS)
    .with_categories(Category::CONNECTION)
    .tips(UNORDERED_OUTPUT_TIPS)
    .with_docs("2.8.13", "Return the metadata of every command."),
    Command::container(
        "module",
        Group::Server,
        &[
            Command::new("module|list", 2, Group::Server, module_list)
                .flags(Flags::ADMIN.union(Flags::NOSCRIPT))
                .tips(UNORDERED_OUTPUT_TIPS)
                .with_docs("4.0.0", "List the Redis modules whose commands are built in."),
            help::row("module|help", Group::Server, "5.0.0"),
        ],
    )
    .with_docs("4.0.0", "Module commands. pycluster does not support loading modules."),
];
