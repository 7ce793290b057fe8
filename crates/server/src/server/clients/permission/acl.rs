//! ACL checks of a client's commands.

use pycluster_protocol::{CommandError, Entry};
use pycluster_resp::{Args, Reply};

use crate::access::DenialContext;
use crate::acl::{Denial, DenialRecord, Request};
use crate::clients::{ClientInfo, Session, SessionFlags, Transaction};
use crate::server::Server;

/// A command to check, with the context that the ACL log needs.
#[derive(Clone, Copy)]
pub struct AclRequest<'a> {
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
    pub fn check_user(
        &mut self,
        command: AclRequest<'_>,
        db: usize,
        origin: Option<DenialContext>,
    ) -> Result<(), Denial> {
        let request = Request::new(command.entry, command.args, db, self.config.databases as usize);
        let result = command.session.user.check(&request);
        if let Err(denial) = result {
            self.log_denial(command, denial, origin.unwrap_or_else(|| DenialContext::of(command.session)));
        }
        result
    }

    /// Checks that the client's user may run the command that it has sent.
    ///
    /// # Errors
    /// NOPERM, naming the missing permission.
    #[inline]
    pub fn authorize(&mut self, command: AclRequest<'_>) -> Result<(), CommandError> {
        let session = command.session;
        let queued = session.transaction.as_deref().filter(|_| session.flags.contains(SessionFlags::MULTI));
        let db = queued.and_then(Transaction::db).unwrap_or(session.db);
        self.check_user(command, db, None).map_err(|denial| {
            CommandError::new(
                [b"NOPERM ", denial.message(&session.user, command.entry.spec).as_slice()].concat(),
            )
        })
    }

    /// Re-checks a queued command at EXEC.
    ///
    /// # Errors
    /// NOPERM if the ACL rules have changed since the command was queued.
    pub fn reauthorize_queued(&mut self, command: AclRequest<'_>) -> Result<(), CommandError> {
        self.check_user(command, command.session.db, None).map_err(|denial| {
            CommandError::new(format!(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This \
                 command is no longer allowed for the following reason: {}",
                denial.exec_message()
            ))
        })
    }

    #[cold]
    fn log_denial(&mut self, command: AclRequest<'_>, denial: Denial, origin: DenialContext) {
        let AclRequest { session, reply, entry: Entry { spec, .. }, args } = command;
        let access = &mut self.access;
        *match denial {
            Denial::Database(_) => &mut access.denied.databases,
            Denial::Command => &mut access.denied.commands,
            Denial::Key(_) => &mut access.denied.keys,
            Denial::Channel(_) => &mut access.denied.channels,
        } += 1;
        let log_entry = DenialRecord {
            reason: denial.reason(),
            context: origin.name(),
            object: denial.object_name(spec, args).to_vec(),
            username: session.user.name().to_vec(),
        };
        access.log_denial(
            log_entry,
            &ClientInfo::for_running_client(session, spec, args, reply),
            self.now,
            &self.config,
        );
    }
}
