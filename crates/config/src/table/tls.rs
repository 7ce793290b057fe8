//! TLS settings: certificates, and which connections must be encrypted.

use pycluster_tls::{AuthClients, UserNameField};

use super::{AllowedValues, INT_MAX, Kind, Scope, Setting, Tag, noop_setting, row};
use crate::kinds::parse_keyword;

/// A yes/no setting whose default is computed by `$meaning` until it is set explicitly.
macro_rules! choice {
    ($name:literal, $field:ident, $meaning:ident) => {
        row(
            $name,
            Kind::Custom {
                get: |c| if c.tls.$meaning() { "yes" } else { "no" }.to_owned(),
                set: |c, value| {
                    c.tls.$field = Some(parse_keyword(value, &["yes", "no"])? == "yes");
                    Ok(())
                },
            },
        )
    };
}

pub(super) const TABLE: &[Setting] = &[
    integer!("tls-port", tls.port, 0, 65_535).accepts_current_value().scope(Scope::Host),
    choice!("tls-cluster", cluster, links_use_tls).scope(Scope::Host).tags(&[Tag::HostLink]),
    choice!("tls-required", required, requires_tls).scope(Scope::Host).tags(&[Tag::HostLink]),
    flag!("tls-replication", tls.replication).scope(Scope::Host),
    row(
        "tls-auth-clients",
        Kind::Custom {
            get: |c| c.tls.auth_clients.name().to_owned(),
            set: |c, value| {
                let keyword = parse_keyword(value, AuthClients::NAMES)?;
                c.tls.auth_clients = AuthClients::from_name(keyword).unwrap_or_default();
                Ok(())
            },
        },
    )
    .scope(Scope::Host),
    row(
        "tls-auth-clients-user",
        Kind::Custom {
            get: |c| c.tls.auth_clients_user.name().to_owned(),
            set: |c, value| {
                let keyword = parse_keyword(value, UserNameField::NAMES)?;
                c.tls.auth_clients_user = UserNameField::from_name(keyword).unwrap_or_default();
                Ok(())
            },
        },
    )
    .scope(Scope::Host),
    integer!("tls-auto-reload-interval", tls.auto_reload_interval, 0, INT_MAX)
        .with_unit("s")
        .scope(Scope::Host),
    text!("tls-ca-cert-dir", tls.ca_cert_dir).scope(Scope::Host).tags(&[Tag::HostLink, Tag::Path]),
    text!("tls-ca-cert-file", tls.ca_cert_file).scope(Scope::Host).tags(&[Tag::HostLink, Tag::Path]),
    text!("tls-cert-file", tls.cert_file).scope(Scope::Host).tags(&[Tag::HostLink, Tag::Path]),
    text!("tls-ciphers", tls.ciphers).scope(Scope::Host),
    text!("tls-ciphersuites", tls.ciphersuites).scope(Scope::Host),
    text!("tls-client-cert-file", tls.client_cert_file).scope(Scope::Host).tags(&[Tag::HostLink, Tag::Path]),
    text!("tls-client-key-file", tls.client_key_file).scope(Scope::Host).tags(&[Tag::HostLink, Tag::Path]),
    secret!("tls-client-key-file-pass", tls.client_key_file_pass)
        .scope(Scope::Host)
        .tags(&[Tag::HostLink, Tag::Password]),
    text!("tls-key-file", tls.key_file).scope(Scope::Host).tags(&[Tag::HostLink, Tag::Path]),
    secret!("tls-key-file-pass", tls.key_file_pass).scope(Scope::Host).tags(&[Tag::HostLink, Tag::Password]),
    flag!("tls-prefer-server-ciphers", tls.prefer_server_ciphers).scope(Scope::Host),
    text!("tls-protocols", tls.protocols).scope(Scope::Host).tags(&[Tag::HostLink]),
    flag!("tls-session-caching", tls.session_caching).scope(Scope::Host),
    noop_setting("tls-dh-params-file", "", AllowedValues::Any).scope(Scope::Host),
    noop_setting("tls-session-cache-size", "20480", AllowedValues::Range(0, INT_MAX)).scope(Scope::Host),
    noop_setting("tls-session-cache-timeout", "300", AllowedValues::Range(0, INT_MAX))
        .with_unit("s")
        .scope(Scope::Host),
];
