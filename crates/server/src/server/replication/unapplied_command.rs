//! Records commands from the primary that this node cannot apply.

use pycluster_protocol::CommandError;
use pycluster_resp::Args;

use crate::clients::{Session, SessionFlags};
use crate::replication::UnappliedCommand;
use crate::server::Server;

impl Server {
    /// Describes a command that failed with `error`.
    pub fn describe_unapplied(&self, args: Args<'_>, error: &CommandError) -> UnappliedCommand {
        UnappliedCommand::new(
            self.commands.find_stored(args.get(0)),
            args,
            error,
            self.config.databases as usize,
        )
    }

    /// Records a failed command if it came from the primary.
    #[cold]
    pub fn record_unapplied(&mut self, session: &Session, args: Args<'_>, error: &CommandError) {
        // Ignore errors inside a script, which ran the same way on the primary.
        if !session.flags.contains(SessionFlags::PRIMARY) || session.is_script {
            return;
        }
        self.monitoring.stats.unapplied_commands += 1;
        if self.replication.unapplied_command.is_none() {
            self.replication.unapplied_command = Some(self.describe_unapplied(args, error));
        }
    }
}
