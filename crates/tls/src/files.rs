//! Loads certificates and private keys from PEM files.

use std::fs;
use std::io;
use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Reader, SliceReader};

use super::encrypted_key::{DecryptError, decrypt_pkcs8, decrypt_with_header};
use super::pem::{self, INVALID_PEM_ERROR, UTF16_ERROR};

/// The PEM labels that OpenSSL has used for certificates.
const CERTIFICATE_LABELS: [&str; 3] = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];
const ENCRYPTED_KEY_LABEL: &str = "ENCRYPTED PRIVATE KEY";
const PRIVATE_KEY_LABELS: [&str; 4] =
    [ENCRYPTED_KEY_LABEL, "PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"];

/// Reads all certificates in a file, in order.
///
/// # Errors
/// Returns a message for the administrator if the file is unreadable, corrupt or has no certificate.
pub(crate) fn read_certificates(path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let failed = |reason: &str| format!("Failed to load certificate: {path}: {reason}");
    let bytes = fs::read(path).map_err(|error| failed(&error_message(&error)))?;
    match parse_certificates(&bytes).map_err(failed)? {
        certificates if certificates.is_empty() => Err(failed("the file contains no certificate")),
        certificates => Ok(certificates),
    }
}

fn parse_certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let blocks = pem::parse_blocks(file)?;
    let certificates = blocks.iter().filter(|block| CERTIFICATE_LABELS.contains(&block.label.as_str()));
    certificates
        .map(|block| block.decode().and_then(first_der_element).map(Into::into).ok_or(INVALID_PEM_ERROR))
        .collect()
}

/// Returns the first DER element, which drops the trust settings that OpenSSL appends to a trusted
/// certificate.
fn first_der_element(mut bytes: Vec<u8>) -> Option<Vec<u8>> {
    let mut reader = SliceReader::new(&bytes).ok()?;
    AnyRef::decode(&mut reader).ok()?;
    let length = usize::try_from(reader.position()).ok()?;
    bytes.truncate(length);
    Some(bytes)
}

/// Reads the private key in a file, decrypting it with `pass` if it is encrypted.
///
/// # Errors
/// Returns a message for the administrator if the key is missing, unreadable or cannot be decrypted.
pub(crate) fn read_key(
    path: &str,
    pass: &[u8],
    pass_setting: &str,
) -> Result<PrivateKeyDer<'static>, String> {
    let failed = |reason: &str| format!("Failed to load private key: {path}: {reason}");
    let bytes = fs::read(path).map_err(|error| failed(&error_message(&error)))?;
    let blocks = pem::parse_blocks(&bytes).map_err(failed)?;
    let block = blocks.iter().find(|block| PRIVATE_KEY_LABELS.contains(&block.label.as_str()));
    let block = block.ok_or_else(|| failed("the file contains no private key"))?;
    let mut key = block.decode().ok_or_else(|| failed(INVALID_PEM_ERROR))?;
    let header = block.header("DEK-Info");
    if header.is_some() || block.label == ENCRYPTED_KEY_LABEL {
        if pass.is_empty() {
            return Err(failed(&format!("the key is encrypted, but {pass_setting} is not set")));
        }
        let decrypted = match header {
            Some(header) => decrypt_with_header(header, &key, pass),
            None => decrypt_pkcs8(&key, pass),
        };
        key = decrypted.map_err(|failure| match failure {
            DecryptError::WrongPassword => failed(&format!("{pass_setting} does not decrypt the key")),
            DecryptError::UnknownFormat => {
                failed("the key's encryption format is not supported; convert it with `openssl pkcs8 -topk8`")
            }
        })?;
    }
    Ok(match block.label.as_str() {
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(key.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(key.into()),
        _ => PrivatePkcs8KeyDer::from(key).into(),
    })
}

/// Reads the CA certificates from `file` and from all files in `directory`.
///
/// # Errors
/// Returns a message for the administrator if a given path is unreadable or has no certificate.
pub(crate) fn read_ca_certificates(
    file: &str,
    directory: &str,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let mut found = if file.is_empty() { Vec::new() } else { read_ca_file(file)? };
    if !directory.is_empty() {
        let failed = |error: io::Error| {
            format!("Failed to configure CA certificate(s) directory: {directory}: {}", error_message(&error))
        };
        for entry in fs::read_dir(directory).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if has_certificate(&path) {
                found.extend(read_ca_file(&path.to_string_lossy())?);
            }
        }
        if found.is_empty() {
            return Err(failed(io::Error::other("the directory contains no certificate")));
        }
    }
    Ok(found)
}

/// Returns whether `path` is a file that contains a certificate. CA directories also contain other files.
///
/// A PEM file in UTF-16 counts, so that loading reports it and no authority is silently omitted.
fn has_certificate(path: &Path) -> bool {
    path.is_file()
        && fs::read(path).is_ok_and(|bytes| {
            parse_certificates(&bytes).map_or_else(|reason| reason == UTF16_ERROR, |found| !found.is_empty())
        })
}

fn read_ca_file(path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    read_certificates(path).map_err(|reason| reason.replace("load certificate:", "load CA certificate:"))
}

/// Returns the error message without its "(os error N)" suffix.
fn error_message(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}
