//! Parses and inspects X.509 certificates.

use std::time::Duration;

use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use x509_cert::certificate::Version;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, SubjectAltName};
use x509_cert::spki::{ObjectIdentifier, SubjectPublicKeyInfoRef};

/// A parsed X.509 certificate.
pub(crate) struct Certificate(x509_cert::Certificate);

impl Certificate {
    /// Parses a DER certificate. Returns `None` if it is malformed.
    pub(crate) fn from_der(der: &[u8]) -> Option<Self> {
        Some(Self(x509_cert::Certificate::from_der(der).ok()?))
    }

    /// Returns the subject's first common name.
    pub(crate) fn common_name(&self) -> Option<String> {
        let name = self.0.tbs_certificate().subject().common_name().ok()??;
        Some(name.value().into_owned())
    }

    /// Returns the URIs among the subject alternative names.
    pub(crate) fn uris(&self) -> Vec<String> {
        let Ok(Some((_, names))) = self.0.tbs_certificate().get_extension::<SubjectAltName>() else {
            return Vec::new();
        };
        let uri = |name: GeneralName| match name {
            GeneralName::UniformResourceIdentifier(uri) => Some(uri.to_string()),
            _ => None,
        };
        names.0.into_iter().filter_map(uri).collect()
    }

    /// Returns the expiry time, as a duration since the Unix epoch.
    pub(crate) fn valid_until(&self) -> Duration {
        self.0.tbs_certificate().validity().not_after.to_unix_duration()
    }

    /// Returns whether the certificate is valid at `time`, a duration since the Unix epoch.
    pub(crate) fn is_valid_at(&self, time: Duration) -> bool {
        let begin = self.0.tbs_certificate().validity().not_before.to_unix_duration();
        (begin..=self.valid_until()).contains(&time)
    }

    /// Returns whether this is an X.509 v1 or CA certificate. WebPKI accepts neither as an end-entity
    /// certificate.
    pub(crate) fn is_v1_or_ca(&self) -> bool {
        let body = self.0.tbs_certificate();
        body.version() == Version::V1
            || matches!(body.get_extension::<BasicConstraints>(), Ok(Some((_, constraints))) if constraints.ca)
    }

    /// Returns whether the extended key usage allows `purpose`. Without that extension, every purpose is
    /// allowed.
    pub(crate) fn allows_purpose(&self, purpose: ObjectIdentifier) -> bool {
        match self.0.tbs_certificate().get_extension::<ExtendedKeyUsage>() {
            Ok(None) => true,
            Ok(Some((_, usage))) => usage.0.contains(&purpose),
            Err(_) => false,
        }
    }

    /// Returns whether the certificate is self-issued.
    pub(crate) fn is_root(&self) -> bool {
        let body = self.0.tbs_certificate();
        body.issuer() == body.subject()
    }

    /// Returns whether `key` is the certificate's public key.
    pub(crate) fn has_key(&self, key: &SubjectPublicKeyInfoDer<'_>) -> bool {
        let own = &self.0.tbs_certificate().subject_public_key_info().subject_public_key;
        SubjectPublicKeyInfoRef::from_der(key)
            .is_ok_and(|key| key.subject_public_key.raw_bytes() == own.raw_bytes())
    }

    /// Returns whether `issuer` signed this certificate.
    pub(crate) fn is_signed_by(
        &self,
        issuer: &Self,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        let (body, by) = (self.0.tbs_certificate(), issuer.0.tbs_certificate());
        let Ok(signed) = body.to_der() else { return false };
        let Some(method) = algorithm_id_bytes(self.0.signature_algorithm()) else { return false };
        body.issuer() == by.subject()
            && algorithms
                .iter()
                .filter(|algorithm| algorithm.signature_alg_id().as_ref() == method)
                .any(|algorithm| issuer.verify_signature(*algorithm, &signed, self.0.signature().raw_bytes()))
    }

    /// Verifies a signature with the certificate's public key.
    pub(crate) fn verify_signature(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let key = self.0.tbs_certificate().subject_public_key_info();
        algorithm_id_bytes(&key.algorithm).is_some_and(|kind| kind == algorithm.public_key_alg_id().as_ref())
            && algorithm.verify_signature(key.subject_public_key.raw_bytes(), message, signature).is_ok()
    }
}

/// Encodes an algorithm identifier as rustls does: DER without the outer SEQUENCE.
fn algorithm_id_bytes(algorithm: &impl Encode) -> Option<Vec<u8>> {
    let der = algorithm.to_der().ok()?;
    Some(AnyRef::from_der(&der).ok()?.value().to_vec())
}
