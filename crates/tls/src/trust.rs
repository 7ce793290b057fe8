//! Verifies peer certificates against the configured CAs.
//!
//! rustls verifies standard WebPKI chains. Redis users often have simpler certificates that OpenSSL accepts
//! but rustls rejects: X.509 v1 certificates as created by `openssl x509 -req`, or one self-signed
//! certificate shared by all hosts. Such a certificate must be one of the CAs, or be signed directly by one
//! of the CAs.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_cert::der::oid::db::rfc5280::{ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};
use x509_cert::spki::ObjectIdentifier;

use super::certificate::Certificate;

/// The peer's role in the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerRole {
    Client,
    Server,
}

impl PeerRole {
    fn key_usage_oid(self) -> ObjectIdentifier {
        if self == Self::Client { ID_KP_CLIENT_AUTH } else { ID_KP_SERVER_AUTH }
    }
}

/// The trusted CA certificates and the crypto provider that verifies signatures.
#[derive(Debug)]
pub(crate) struct TrustStore {
    ca_certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
    /// The verifier for clients with standard WebPKI chains.
    client_verifier: Option<Arc<dyn ClientCertVerifier>>,
}

impl TrustStore {
    /// Creates a trust store from CA certificates.
    ///
    /// # Errors
    /// Fails if a certificate is invalid.
    pub(crate) fn new(
        ca_certificates: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        for authority in &ca_certificates {
            let added = roots.add(authority.clone());
            added.map_err(|error| format!("Failed to load CA certificate: invalid certificate: {error}"))?;
        }
        let roots = Arc::new(roots);
        let client_verifier = if ca_certificates.is_empty() {
            None
        } else {
            let builder =
                WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
            Some(builder.build().map_err(|error| error.to_string())?)
        };
        Ok(Self { ca_certificates, roots, provider, client_verifier })
    }

    /// Returns the verifier for standard WebPKI client chains, if any CA is configured.
    pub(crate) fn client_verifier(&self) -> Option<&Arc<dyn ClientCertVerifier>> {
        self.client_verifier.as_ref()
    }

    /// Appends the known intermediate CAs to a chain, because peers may have only the root.
    pub(crate) fn complete_chain(&self, chain: &mut Vec<CertificateDer<'static>>) {
        let algorithms = self.provider.signature_verification_algorithms.all;
        while let Some(last) = chain.last().and_then(|last| Certificate::from_der(last))
            && !last.is_root()
        {
            let known = self.ca_certificates.iter().filter(|authority| !chain.contains(authority));
            let known = known.filter_map(|authority| Some((authority, Certificate::from_der(authority)?)));
            let issuers = known.filter(|(_, each)| !each.is_root() && last.is_signed_by(each, algorithms));
            let Some((issuer, _)) = issuers.max_by_key(|(_, each)| each.valid_until()) else { return };
            chain.push(issuer.clone());
        }
    }

    /// Verifies the peer's certificate. As in Redis, the host name is not checked, because nodes are reached
    /// by address.
    pub(crate) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: PeerRole,
        now: UnixTime,
    ) -> Result<(), Error> {
        if let Some(certificate) = parse_v1_or_ca(end_entity) {
            return self.verify_v1_or_ca(end_entity, &certificate, role, now);
        }
        if role == PeerRole::Client {
            let client_verifier = self.client_verifier.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            return client_verifier.verify_client_cert(end_entity, intermediates, now).map(drop);
        }
        let algorithms = self.provider.signature_verification_algorithms.all;
        let certificate = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(&certificate, &self.roots, intermediates, now, algorithms)
    }

    fn verify_v1_or_ca(
        &self,
        end_entity: &CertificateDer<'_>,
        certificate: &Certificate,
        role: PeerRole,
        now: UnixTime,
    ) -> Result<(), Error> {
        let now = std::time::Duration::from_secs(now.as_secs());
        if !certificate.is_valid_at(now) {
            let is_expired = certificate.valid_until() < now;
            return Err(
                if is_expired { CertificateError::Expired } else { CertificateError::NotValidYet }.into()
            );
        }
        if !certificate.allows_purpose(role.key_usage_oid()) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        let algorithms = self.provider.signature_verification_algorithms.all;
        let is_trusted = self.ca_certificates.iter().any(|authority| {
            authority.as_ref() == end_entity.as_ref()
                || Certificate::from_der(authority).is_some_and(|authority| {
                    authority.is_valid_at(now) && certificate.is_signed_by(&authority, algorithms)
                })
        });
        if is_trusted { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }

    /// Verifies the handshake signature, which proves that the peer has the certificate's private key.
    pub(crate) fn verify_signature(
        &self,
        message: &[u8],
        end_entity: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
        is_tls13: bool,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        let Some(certificate) = parse_v1_or_ca(end_entity) else {
            let check = if is_tls13 { verify_tls13_signature } else { verify_tls12_signature };
            return check(message, end_entity, signature, algorithms);
        };
        let scheme = signature.scheme;
        let known = algorithms.mapping.iter().find(|(known, _)| *known == scheme);
        let candidates = known.map_or(&[][..], |(_, candidates)| *candidates);
        // In TLS 1.3 each scheme maps to exactly one algorithm, and legacy schemes are valid only in
        // certificates.
        let candidates = if is_tls13 { &candidates[..candidates.len().min(1)] } else { candidates };
        let is_valid = !(is_tls13 && TLS12_ONLY_SCHEMES.contains(&scheme))
            && candidates
                .iter()
                .any(|each| certificate.verify_signature(*each, message, signature.signature()));
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    /// Returns the signature schemes that the peer may use.
    pub(crate) fn signature_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

const TLS12_ONLY_SCHEMES: &[SignatureScheme] = &[
    SignatureScheme::RSA_PKCS1_SHA256,
    SignatureScheme::RSA_PKCS1_SHA384,
    SignatureScheme::RSA_PKCS1_SHA512,
];

/// Returns the parsed certificate if it is of a kind that rustls rejects (X.509 v1 or a CA).
fn parse_v1_or_ca(end_entity: &CertificateDer<'_>) -> Option<Certificate> {
    Certificate::from_der(end_entity).filter(Certificate::is_v1_or_ca)
}
