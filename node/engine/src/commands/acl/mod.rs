//! The ACL command: users and their permissions.

mod file;
mod log;
mod query;
mod users;

use crate::command_table::{Flags, Group};
use crate::commands::help;
use crate::commands::{Command, Handler};

const NON_ADMIN: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const ADMIN: Flags = NON_ADMIN.union(Flags::ADMIN);
const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

const fn row(name: &'static str, arity: i32, flags: Flags, handler: Handler) -> Command {
    Command::new(name, arity, Group::Server, handler).flags(flags)
}

pub(super) const TABLES: &[&[Command]] = &[TABLE];

const TABLE: &[Command] = &[Command::container(
    "acl",
    Group::Server,
    &[
        row("acl|cat", -2, NON_ADMIN, query::cat)
            .usage("[category]")
            .about("6.0.0", "List the ACL categories, or the commands in one category."),
        row("acl|deluser", -3, ADMIN, users::deluser)
            .tips(ALL_NODES)
            .usage("username [username ...]")
            .about("6.0.0", "Delete users and close their connections."),
        row("acl|dryrun", -4, ADMIN, query::dryrun)
            .usage("username command [arg [arg ...]]")
            .about("7.0.0", "Check whether a user may run a command, without running it."),
        row("acl|genpass", -2, NON_ADMIN, query::genpass)
            .usage("[bits]")
            .about("6.0.0", "Generate a random password (256 bits by default)."),
        row("acl|getuser", 3, ADMIN, users::getuser)
            .usage("username")
            .about("6.0.0", "Return a user's flags, password hashes and permissions."),
        help::row("acl|help", Group::Server, "6.0.0"),
        row("acl|list", 2, ADMIN, users::list)
            .about("6.0.0", "List all users and their rules in ACL file format."),
        row("acl|load", 2, ADMIN, file::load_or_save).about("6.0.0", "Reload the users from the ACL file."),
        row("acl|log", -2, ADMIN, log::log)
            .usage("[count | RESET]")
            .about("6.0.0", "Return recently denied commands and failed logins, or clear the log."),
        row("acl|save", 2, ADMIN, file::load_or_save)
            .tips(ALL_NODES)
            .about("6.0.0", "Write the users to the ACL file."),
        row("acl|setuser", -3, ADMIN, users::setuser)
            .tips(ALL_NODES)
            .usage("username [rule [rule ...]]")
            .about("6.0.0", "Create or modify a user. The rules are applied atomically."),
        row("acl|users", 2, ADMIN, users::users).about("6.0.0", "Return the names of all users."),
        row("acl|whoami", 2, NON_ADMIN, users::whoami)
            .about("6.0.0", "Return the user name of this connection."),
    ],
)
.about("6.0.0", "Manage users and their permissions.")];
