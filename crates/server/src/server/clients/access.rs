//! Protected mode, and logging of failed authentication.

use pycluster_protocol::CommandSpec;
use pycluster_resp::{Args, Reply};

use crate::access::DenialContext;
use crate::acl::{DenialRecord, RuleContext};
use crate::clients::{ClientInfo, Session};
use crate::server::Server;

impl Server {
    /// Returns the context needed to parse ACL rules.
    pub fn acl_rule_context(&self) -> RuleContext {
        RuleContext { commands: self.commands.registry, all_channels: self.config.acl_all_channels }
    }

    /// Returns whether protected mode rejects clients from other hosts.
    pub fn is_protected_mode_active(&self) -> bool {
        self.config.protected_mode && self.access.users.default_user().needs_no_password()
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
