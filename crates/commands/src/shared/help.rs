//! The HELP subcommand of container commands.

use pycluster_protocol::{Entry, Flags, Group};

use crate::call::{Call, CommandResult};
use crate::{Command, registry};

/// `container HELP`: lists each subcommand's syntax and summary from the command table.
fn help(call: &mut Call<'_>) -> CommandResult {
    let name = call.spec.name.split('|').next().unwrap_or_default();
    let Some(container) = registry().find(name.as_bytes()) else {
        return Ok(());
    };
    let name = name.to_ascii_uppercase();
    let subcommands = registry().subcommands(container);
    call.reply.array(1 + 2 * subcommands.len());
    call.reply.simple(&format!("{name} <subcommand> [<argument> ...]. Available subcommands:"));
    for Entry { spec, .. } in subcommands {
        let line = format!("{} {}", spec.short_name().to_ascii_uppercase(), spec.usage);
        call.reply.simple(line.trim_end());
        call.reply.simple(&format!("    {}", spec.summary));
    }
    Ok(())
}

/// Returns the command table row for a container's HELP subcommand.
pub(crate) const fn row(name: &'static str, group: Group, since: &'static str) -> Command {
    Command::new(name, 2, group, help)
        .flags(Flags::LOADING.union(Flags::STALE))
        .with_docs(since, "List the available subcommands.")
}
