//! Authenticates clients by certificate, and configures TLS for links to other nodes.

use pycluster_tls::{LinkTlsConfig, Transport, UserNameField};

use super::Server;
use crate::acl::DenialRecord;
use crate::clients::{Client, ClientInfo};

impl Server {
    /// After the handshake, authenticates a client as the user named in its certificate, if
    /// `tls-auth-clients-user` is enabled. Otherwise any verified certificate satisfies protected mode.
    pub fn authenticate_by_certificate(&mut self, client: &mut Client) {
        let user_field = self.config.tls.auth_clients_user;
        let Transport::Tls(stream) = &client.transport else { return };
        if user_field == UserNameField::Off {
            if stream.has_peer_certificate() {
                self.access.set_needs_credentials(&mut client.session, false);
            }
            return;
        }
        client.session.certificate_users = stream.peer_user_names(user_field);
        if let Some(last) = client.session.certificate_users.last().map(|name| name.as_bytes().to_vec())
            && !self.access.authenticate_new_client(&mut client.session)
        {
            self.access.denied.certificates += 1;
            let log_entry =
                DenialRecord { reason: "tls-cert", context: "toplevel", object: Vec::new(), username: last };
            self.access.log_denial(log_entry, &ClientInfo::for_other_client(client), self.now, &self.config);
        }
    }

    /// Returns the TLS configuration for connections to other nodes.
    pub fn link_tls_config(&self) -> LinkTlsConfig {
        let connector = self.tls.connector.clone().filter(|_| self.config.tls.links_use_tls());
        LinkTlsConfig { connector, plaintext_on_same_host: self.ownership.is_member }
    }
}
