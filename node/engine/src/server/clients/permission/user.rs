//! ACL checks of a client's commands.

use crate::access::Origin;
use crate::acl::{Denial, LogNote, Request};
use crate::clients::{ClientLine, Session, SessionFlags, Transaction};
use crate::command_table::{CommandError, Entry};
use crate::resp::{Args, Reply};
use crate::server::Server;

/// A command to check, with the context that the ACL log needs.
#[derive(Clone, Copy)]
pub struct Asked<'a> {
    pub session: &'a Session,
    pub reply: &'a Reply,
    pub entry: Entry,
    pub args: Args<'a>,
}

impl Server {
    /// Checks that the client's user may run a command in `db`, and logs a denial.
    ///
    /// # Errors
    /// The permission that the user lacks.
    #[inline]
    pub fn check_user(&mut self, asked: Asked<'_>, db: usize, origin: Option<Origin>) -> Result<(), Denial> {
        let request = Request::new(asked.entry, asked.args, db, self.config.databases as usize);
        let result = asked.session.user.check(&request);
        if let Err(denial) = result {
            self.note_denial(asked, denial, origin.unwrap_or_else(|| Origin::of(asked.session)));
        }
        result
    }

    /// Checks that the client's user may run the command that it has sent.
    ///
    /// # Errors
    /// NOPERM, naming the missing permission.
    #[inline]
    pub fn permit_user(&mut self, asked: Asked<'_>) -> Result<(), CommandError> {
        let session = asked.session;
        let queued = session.transaction.as_deref().filter(|_| session.flags.contains(SessionFlags::MULTI));
        let db = queued.and_then(Transaction::db).unwrap_or(session.db);
        self.check_user(asked, db, None).map_err(|denial| {
            CommandError::new([b"NOPERM ", denial.text(&session.user, asked.entry.spec).as_slice()].concat())
        })
    }

    /// Re-checks a queued command at EXEC.
    ///
    /// # Errors
    /// NOPERM if the ACL rules have changed since the command was queued.
    pub fn permit_user_again(&mut self, asked: Asked<'_>) -> Result<(), CommandError> {
        self.check_user(asked, asked.session.db, None).map_err(|denial| {
            CommandError::new(format!(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This \
                 command is no longer allowed for the following reason: {}",
                denial.text_in_exec()
            ))
        })
    }

    #[cold]
    fn note_denial(&mut self, asked: Asked<'_>, denial: Denial, origin: Origin) {
        let Asked { session, reply, entry: Entry { spec, .. }, args } = asked;
        let access = &mut self.access;
        *match denial {
            Denial::Database(_) => &mut access.denied.databases,
            Denial::Command => &mut access.denied.commands,
            Denial::Key(_) => &mut access.denied.keys,
            Denial::Channel(_) => &mut access.denied.channels,
        } += 1;
        let note = LogNote {
            reason: denial.reason(),
            context: origin.name(),
            object: denial.object(spec, args).to_vec(),
            username: session.user.name().to_vec(),
        };
        access.note(note, &ClientLine::running(session, spec, args, reply), self.now, &self.config);
    }
}
