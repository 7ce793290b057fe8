//! Builds the rustls server and client configurations from the settings.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use pycluster_system::log_lines;
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, Error, ServerConfig, SupportedProtocolVersion};

use super::certificate::Certificate;
use super::files::{read_ca_certificates, read_certificates, read_key};
use super::settings::{AuthClients, FileStamp, TlsSettings, UserNameField};
use super::suites::build_crypto_provider;
use super::trust::TrustStore;
use super::verifiers::{ClientVerifier, ServerVerifier};

const MISSING_CA_ERROR: &str = "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-cluster, \
tls-replication or tls-auth-clients are enabled!";
const CLIENT_CERTS_DISABLED_ERROR: &str = "tls-auth-clients-user requires client certificates, which are not requested while tls-auth-clients \
     is 'no'";
const INVALID_PROTOCOLS_ERROR: &str =
    "Invalid tls-protocols specified. Use a combination of 'TLSv1.2' and 'TLSv1.3'.";

/// The TLS configurations built from the current settings and files.
#[derive(Clone, Debug, Default)]
pub struct TlsSetup {
    /// The configuration for incoming clients. `None` means plaintext only.
    pub acceptor: Option<Arc<ServerConfig>>,
    /// The configuration for outgoing links. `None` means plaintext.
    pub connector: Option<Arc<ClientConfig>>,
    /// Non-fatal problems to report to the administrator.
    pub warnings: Vec<String>,
    /// The stamps of the files at the last attempt to load them, successful or not.
    pub files: Vec<(String, Option<FileStamp>)>,
    /// When the files were last checked for changes, on the monotonic clock.
    checked_us: u64,
}

impl TlsSetup {
    /// Returns whether it is time to check the files for changes.
    pub fn is_reload_due(&self, settings: &TlsSettings, now_us: u64) -> bool {
        let interval_us = settings.auto_reload_interval as u64 * 1_000_000;
        interval_us > 0 && now_us.saturating_sub(self.checked_us) >= interval_us
    }

    /// Reloads the certificates if the check interval has elapsed and a file has changed.
    pub fn reload_if_changed(&mut self, settings: &TlsSettings, now_us: u64) {
        if !self.is_reload_due(settings, now_us) {
            return;
        }
        self.checked_us = now_us;
        let files = settings.file_stamps();
        if files == self.files || (self.acceptor.is_none() && self.connector.is_none()) {
            return;
        }
        // Record the new file state first, so that an error is logged once and retried only after another
        // change.
        self.files = files;
        log_lines::add(&match self.reload(settings) {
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
    pub fn reload(&mut self, settings: &TlsSettings) -> Result<(), String> {
        *self = Self { checked_us: self.checked_us, ..Self::new(settings)? };
        for warning in &self.warnings {
            log_lines::add(warning);
        }
        Ok(())
    }

    /// Loads the configured files, if TLS is enabled.
    ///
    /// # Errors
    /// Returns a message for an invalid setting or file, using Redis's wording where Redis has an equivalent
    /// message.
    pub fn new(settings: &TlsSettings) -> Result<Self, String> {
        let (accepts, connects) = (settings.accepts_tls(), settings.links_use_tls() || settings.replication);
        let mut warnings = Vec::new();
        if !accepts && settings.auth_clients_user != UserNameField::Off {
            warnings.push(
                "tls-auth-clients-user has no effect, because TLS is not enabled for clients".to_owned(),
            );
        }
        if !accepts && !connects {
            return Ok(Self { warnings, ..Self::default() });
        }
        let provider = Arc::new(build_crypto_provider(settings)?);
        let protocol_versions = parse_protocol_versions(&settings.protocols)?;
        if protocol_versions.contains(&&TLS12)
            && provider.cipher_suites.iter().all(|suite| suite.tls13().is_some())
        {
            warnings.push(format!(
                "only TLS 1.3 is available: tls-ciphers {:?} contains no supported cipher",
                settings.ciphers
            ));
        }
        if !settings.has_ca() && (connects || settings.auth_clients != AuthClients::No) {
            return Err(MISSING_CA_ERROR.to_owned());
        }
        if accepts
            && settings.auth_clients == AuthClients::No
            && settings.auth_clients_user != UserNameField::Off
        {
            return Err(CLIENT_CERTS_DISABLED_ERROR.to_owned());
        }
        let mut setup = Self { warnings, files: settings.file_stamps(), ..Self::default() };
        let authorities = read_ca_certificates(&settings.ca_cert_file, &settings.ca_cert_dir)?;
        let trust = Arc::new(TrustStore::new(authorities, Arc::clone(&provider))?);
        let own = Identity {
            files: [&settings.cert_file, &settings.key_file],
            pass: &settings.key_file_pass,
            names: ["tls-cert-file", "tls-key-file", "tls-key-file-pass"],
        };
        let own = own.read(&provider, &trust, &mut setup.warnings)?;
        if accepts {
            let acceptor =
                build_server_config(settings, &provider, &protocol_versions, &trust, Arc::clone(&own));
            setup.acceptor = Some(Arc::new(acceptor.map_err(|error| error.to_string())?));
        }
        if connects {
            let client_identity = if settings.client_cert_file.is_empty() {
                own
            } else {
                let other = Identity {
                    files: [&settings.client_cert_file, &settings.client_key_file],
                    pass: &settings.client_key_file_pass,
                    names: ["tls-client-cert-file", "tls-client-key-file", "tls-client-key-file-pass"],
                };
                other.read(&provider, &trust, &mut setup.warnings)?
            };
            let connector = ClientConfig::builder_with_provider(provider)
                .with_protocol_versions(&protocol_versions)
                .map_err(|error| error.to_string())?
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(ServerVerifier { trust }))
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(client_identity)));
            setup.connector = Some(Arc::new(connector));
        }
        Ok(setup)
    }
}

/// The configured certificate and key files, with the names of their settings.
struct Identity<'a> {
    files: [&'a String; 2],
    pass: &'a [u8],
    names: [&'static str; 3],
}

impl Identity<'_> {
    fn read(
        &self,
        provider: &CryptoProvider,
        trust: &TrustStore,
        warnings: &mut Vec<String>,
    ) -> Result<Arc<CertifiedKey>, String> {
        for (file, name) in self.files.iter().zip(self.names) {
            if file.is_empty() {
                return Err(format!("No {name} configured!"));
            }
        }
        let [certificate_file, key_file] = self.files;
        let mut certificates = read_certificates(certificate_file)?;
        trust.complete_chain(&mut certificates);
        let key = read_key(key_file, self.pass, self.names[2])?;
        let key = provider.key_provider.load_private_key(key);
        let key =
            key.map_err(|_| format!("Failed to load private key: {key_file}: unsupported key type or size"))?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let own = certificates.first().and_then(|own| Certificate::from_der(own));
        if own.as_ref().is_some_and(|own| own.valid_until() < now) {
            warnings.push(format!(
                "the certificate in {certificate_file} has expired; peers that verify it will reject \
                     it"
            ));
        }
        if let (Some(own), Some(public_key)) = (&own, key.public_key())
            && !own.has_key(&public_key)
        {
            return Err(format!(
                "Failed to load private key: {key_file}: the key does not match the certificate in \
                     {certificate_file}"
            ));
        }
        Ok(Arc::new(CertifiedKey::new(certificates, key)))
    }
}

fn build_server_config(
    settings: &TlsSettings,
    provider: &Arc<CryptoProvider>,
    protocol_versions: &[&'static SupportedProtocolVersion],
    trust: &Arc<TrustStore>,
    identity: Arc<CertifiedKey>,
) -> Result<ServerConfig, Error> {
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(protocol_versions)?;
    let verifier = if settings.auth_clients == AuthClients::No {
        WebPkiClientVerifier::no_client_auth()
    } else {
        Arc::new(ClientVerifier {
            trust: Arc::clone(trust),
            is_mandatory: settings.auth_clients == AuthClients::Yes,
        })
    };
    let mut config = builder
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    config.ignore_client_order = settings.prefer_server_ciphers;
    // Resume sessions only through tickets, which the client stores, so that sessions cost this node no
    // memory.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    if settings.session_caching {
        config.ticketer = ring::Ticketer::new()?;
        config.send_tls13_tickets = 1;
    } else {
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

/// Parses `tls-protocols`. Versions before TLS 1.2 are ignored even if they are listed.
fn parse_protocol_versions(names: &str) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let mut protocol_versions = Vec::new();
    for name in names.split(' ').filter(|name| !name.is_empty()) {
        match name.to_ascii_lowercase().as_str() {
            "tlsv1.2" => protocol_versions.push(&TLS12),
            "tlsv1.3" => protocol_versions.push(&TLS13),
            "tlsv1" | "tlsv1.1" => {}
            _ => return Err(INVALID_PROTOCOLS_ERROR.to_owned()),
        }
    }
    match (protocol_versions.is_empty(), names.trim().is_empty()) {
        (true, true) => Ok(vec![&TLS13, &TLS12]),
        (true, false) => Err(INVALID_PROTOCOLS_ERROR.to_owned()),
        _ => Ok(protocol_versions),
    }
}
