//! The ACL command: users and their permissions.

mod file;
mod log;
mod query;
mod users;

use pycluster_protocol::{Flags, Group};

use crate::shared::help;
use crate::{Command, Handler};

const NON_ADMIN_FLAGS: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const ADMIN_FLAGS: Flags = NON_ADMIN_FLAGS.union(Flags::ADMIN);
const ALL_NODES_TIPS: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

const fn row(name: &'static str, arity: i32, flags: Flags, handler: Handler) -> Command {
    Command::new(name, arity, Group::Server, handler).flags(flags)
}

pub(crate) const TABLES: &[&[Command]] = &[TABLE];

const TABLE: &[Command] = &[Command::container(
    "acl",
    Group::Server,
    &[
        row("acl|cat", -2, NON_ADMIN_FLAGS, query::cat)
            .usage("[category]")
            .with_docs("6.0.0", "List the ACL categories, or the commands in one category."),
        row("acl|deluser", -3, ADMIN_FLAGS, users::deluser)
            .tips(ALL_NODES_TIPS)
            .usage("username [username ...]")
            .with_docs("6.0.0", "Delete users and close their connections."),
        row("acl|dryrun", -4, ADMIN_FLAGS, query::dryrun)
            .usage("username command [arg [arg ...]]")
            .with_docs("7.0.0", "Check whether a user may run a command, without running it."),
        row("acl|genpass", -2, NON_ADMIN_FLAGS, query::genpass)
            .usage("[bits]")
            .with_docs("6.0.0", "Generate a random password (256 bits by default)."),
        row("acl|getuser", 3, ADMIN_FLAGS, users::getuser)
            .usage("username")
            .with_docs("6.0.0", "Return a user's flags, password hashes and permissions."),
        help::row("acl|help", Group::Server, "6.0.0"),
        row("acl|list", 2, ADMIN_FLAGS, users::list)
            .with_docs("6.0.0", "List all users and their rules in ACL file format."),
        row("acl|load", 2, ADMIN_FLAGS, file::load_or_save)
            .with_docs("6.0.0", "Reload the users from the ACL file."),
        row("acl|log", -2, ADMIN_FLAGS, log::log)
            .usage("[count | RESET]")
            .with_docs("6.0.0", "Return recently denied commands and failed logins, or clear the log."),
        row("acl|save", 2, ADMIN_FLAGS, file::load_or_save)
            .tips(ALL_NODES_TIPS)
            .with_docs("6.0.0", "Write the users to the ACL file."),
        row("acl|setuser", -3, ADMIN_FLAGS, users::setuser)
            .tips(ALL_NODES_TIPS)
            .usage("username [rule [rule ...]]")
            .with_docs("6.0.0", "Create or modify a user. The rules are applied atomically."),
        row("acl|users", 2, ADMIN_FLAGS, users::users).with_docs("6.0.0", "Return the names of all users."),
        row("acl|whoami", 2, NON_ADMIN_FLAGS, users::whoami)
            .with_docs("6.0.0", "Return the user name of this connection."),
    ],
)
.with_docs("6.0.0", "Manage users and their permissions.")];
