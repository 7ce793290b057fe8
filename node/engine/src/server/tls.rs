//! Loads and reloads TLS certificates, and authenticates clients by certificate.

use super::Server;
use crate::acl::DenialRecord;
use crate::clients::{Client, ClientInfo};
use crate::log_lines;
use crate::tls::{LinkTlsConfig, TlsSetup, Transport, UserNameField};

impl Server {
    /// After the handshake, authenticates a client as the user named in its certificate, if
    /// `tls-auth-clients-user` is enabled.
    pub fn authenticate_by_certificate(&mut self, client: &mut Client) {
        let user_field = self.config.tls.auth_clients_user;
        let Transport::Tls(stream) = &client.transport else { return };
        if user_field == UserNameField::Off {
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
        LinkTlsConfig { connector, plaintext_on_same_host: self.is_member }
    }

    /// Reloads the certificates if the check interval has elapsed and a file has changed.
    pub fn reload_tls_if_changed(&mut self) {
        let interval_us = self.config.tls.auto_reload_interval as u64 * 1_000_000;
        let now_us = self.now.monotonic_us;
        if interval_us == 0 || now_us.saturating_sub(self.tls_checked_us) < interval_us {
            return;
        }
        self.tls_checked_us = now_us;
        let files = self.config.tls.file_stamps();
        if files == self.tls.files || (self.tls.acceptor.is_none() && self.tls.connector.is_none()) {
            return;
        }
        // Record the new file state first, so that an error is logged once and retried only after another
        // change.
        self.tls.files = files;
        log_lines::add(&match self.set_up_tls() {
            Ok(()) => "reloaded the changed TLS certificates".to_owned(),
            Err(reason) => {
                format!("cannot load the changed TLS certificates, keeping the previous ones: {reason}")
            }
        });
    }

    /// Loads the configured certificates. Existing connections keep using the old ones.
    ///
    /// # Errors
    /// A description of what is missing or invalid. The previous certificates stay in use.
    pub fn set_up_tls(&mut self) -> Result<(), String> {
        let setup = TlsSetup::new(&self.config.tls)?;
        for warning in &setup.warnings {
            log_lines::add(warning);
        }
        self.tls = setup;
        Ok(())
    }
}
