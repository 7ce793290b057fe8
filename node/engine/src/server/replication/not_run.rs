//! Records commands from the primary that this node cannot apply.

use crate::clients::{Session, SessionFlags};
use crate::command_table::CommandError;
use crate::replication::NotRun;
use crate::resp::Args;
use crate::server::Server;

impl Server {
    /// Describes a command that failed with `error`.
    pub fn not_run(&self, args: Args<'_>, error: &CommandError) -> NotRun {
        NotRun::new(self.stored_command(args.get(0)), args, error, self.config.databases as usize)
    }

    /// Records a failed command if it came from the primary.
    #[cold]
    pub fn note_not_run(&mut self, session: &Session, args: Args<'_>, error: &CommandError) {
        // Ignore errors inside a script, which ran the same way on the primary.
        if !session.flags.contains(SessionFlags::PRIMARY) || session.is_of_script {
            return;
        }
        self.stats.commands_not_run += 1;
        if self.replication.not_run.is_none() {
            self.replication.not_run = Some(self.not_run(args, error));
        }
    }
}
