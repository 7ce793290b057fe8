//! The `tls-*` settings.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::SystemTime;

/// A file's modification time, inode and size.
pub(crate) type FileStamp = (SystemTime, u64, u64);

/// Whether clients must present a certificate (`tls-auth-clients`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuthClients {
    No,
    #[default]
    Yes,
    /// A certificate is optional, but must be valid if presented.
    Optional,
}

impl AuthClients {
    /// The setting's accepted values.
    pub const NAMES: &'static [&'static str] = &["no", "yes", "optional"];

    /// Returns the setting value for this variant.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// The inverse of [`AuthClients::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::No, Self::Yes, Self::Optional].into_iter().find(|each| each.name() == name)
    }
}

/// The field of a client certificate that holds the ACL user name (`tls-auth-clients-user`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserNameField {
    CommonName,
    /// A URI among the subject alternative names.
    Uri,
    #[default]
    Off,
}

impl UserNameField {
    /// The setting's accepted values.
    pub const NAMES: &'static [&'static str] = &["CN", "URI", "off"];

    /// Returns the setting value for this variant.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// The inverse of [`UserNameField::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::CommonName, Self::Uri, Self::Off].into_iter().find(|each| each.name() == name)
    }
}

/// The values of the `tls-*` settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// The TLS-only port of a standalone node, or 0 for none.
    pub port: i64,
    pub cert_file: String,
    pub key_file: String,
    pub key_file_pass: Vec<u8>,
    /// The certificate for outgoing connections. If empty, the server certificate is used.
    pub client_cert_file: String,
    pub client_key_file: String,
    pub client_key_file_pass: Vec<u8>,
    pub ca_cert_file: String,
    pub ca_cert_dir: String,
    pub auth_clients: AuthClients,
    pub auth_clients_user: UserNameField,
    /// Space-separated protocol versions. Empty allows all supported versions.
    pub protocols: String,
    /// Colon-separated TLS 1.3 cipher suites. Empty allows all supported suites.
    pub ciphersuites: String,
    /// The cipher suites for older versions, as an OpenSSL cipher list. Empty allows all supported suites.
    pub ciphers: String,
    pub prefer_server_ciphers: bool,
    pub session_caching: bool,
    /// Seconds between checks for changed files. With 0, the files are read only when they are configured.
    pub auto_reload_interval: i64,
    /// A standalone replica connects to its primary over TLS.
    pub replication: bool,
    /// Whether links to other hosts use TLS. For the default, see [`TlsSettings::links_use_tls`].
    pub cluster: Option<bool>,
    /// Whether plaintext is accepted only from this machine. For the default, see
    /// [`TlsSettings::requires_tls`].
    pub required: Option<bool>,
    /// The node is a cluster member, so its regular port also accepts TLS.
    pub is_member: bool,
}

impl Default for TlsSettings {
    fn default() -> Self {
        Self {
            port: 0,
            cert_file: String::new(),
            key_file: String::new(),
            key_file_pass: Vec::new(),
            client_cert_file: String::new(),
            client_key_file: String::new(),
            client_key_file_pass: Vec::new(),
            ca_cert_file: String::new(),
            ca_cert_dir: String::new(),
            auth_clients: AuthClients::default(),
            auth_clients_user: UserNameField::default(),
            protocols: String::new(),
            ciphersuites: String::new(),
            ciphers: String::new(),
            prefer_server_ciphers: false,
            session_caching: true,
            auto_reload_interval: 0,
            replication: false,
            cluster: None,
            required: None,
            is_member: false,
        }
    }
}

impl TlsSettings {
    /// Returns the configured paths, each with a stamp that changes when the file is written or replaced.
    pub(crate) fn file_stamps(&self) -> Vec<(String, Option<FileStamp>)> {
        let named = [
            &self.cert_file,
            &self.key_file,
            &self.client_cert_file,
            &self.client_key_file,
            &self.ca_cert_file,
            &self.ca_cert_dir,
        ];
        let stamp = |path: &str| {
            let found = fs::metadata(path).ok()?;
            Some((found.modified().ok()?, found.ino(), found.len()))
        };
        named.into_iter().map(|path| (path.clone(), stamp(path))).collect()
    }

    /// Returns whether clients can connect with TLS.
    pub(crate) fn accepts_tls(&self) -> bool {
        self.port != 0 || (self.is_member && !self.cert_file.is_empty())
    }

    /// Returns whether links to other hosts use TLS. By default, they use TLS in a cluster that has a
    /// certificate and a CA.
    pub fn links_use_tls(&self) -> bool {
        self.cluster.unwrap_or(self.is_member && !self.cert_file.is_empty() && self.has_ca())
    }

    /// Returns whether a CA file or directory is configured.
    pub(crate) fn has_ca(&self) -> bool {
        !self.ca_cert_file.is_empty() || !self.ca_cert_dir.is_empty()
    }

    /// Returns whether plaintext from other machines is rejected. By default, it is rejected in a cluster
    /// that has a certificate.
    pub fn requires_tls(&self) -> bool {
        self.accepts_tls() && self.required.unwrap_or(self.is_member)
    }
}
