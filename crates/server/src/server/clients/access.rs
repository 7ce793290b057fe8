//! Protected mode, and logging of failed authentication.

use pycluster_protocol::CommandSpec;
use pycluster_resp::{Args, Reply};

use crate::access::DenialContext;
use crate::acl::{DenialRecord, RuleContext};
use crate::clients::{ClientInfo, Session, SessionFlags};
use crate::server::Server;

impl Server {
    /// Returns the context needed to parse ACL rules.
    pub fn acl_rule_context(&self) -> RuleContext {
        RuleContext { commands: self.commands.registry, all_channels: self.config.acl_all_channels }
    }

    /// Serves the connected clients that protected mode has refused, once it is off. A proxy decides for its own
    /// clients.
    pub(crate) fn apply_protected_mode(&mut self) {
        if self.config.protected_mode {
            return;
        }
        for client in self.clients.others_mut() {
            let session = &mut client.session;
            if !session.flags.contains(SessionFlags::PROXY_LINK) {
                self.access.set_needs_credentials(session, false);
            }
        }
    }

    /// Records a failed authentication as user `name` in the ACL log.
    pub fn log_auth_failure(
        &mut self,
        session: &Session,
        reply: &Reply,
        spec: &'static CommandSpec,
        args: Args<'_>,
        name: &[u8],
    ) {
        self.access.denied.logins += 1;
        let entry = DenialRecord {
            reason: "auth",
            context: DenialContext::of(session).name(),
            object: args.get(0).to_vec(),
            username: name.to_vec(),
        };
        self.access.log_denial(
            entry,
            &ClientInfo::for_running_client(session, spec, args, reply),
            self.now,
            &self.config,
        );
    }
}
