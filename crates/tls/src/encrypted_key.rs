//! Decrypts password-protected private keys in OpenSSL's current and legacy formats.

use md5::Md5;
use pbkdf2::pbkdf2_hmac;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};
use x509_cert::der::asn1::{AnyRef, OctetStringRef};
use x509_cert::der::{self, Decode, Tag, Tagged};
use x509_cert::spki::AlgorithmIdentifierRef;

use super::ciphers::Cipher;

/// The reason why a key cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecryptError {
    WrongPassword,
    /// The encryption scheme is unknown, or the file is corrupt.
    UnknownFormat,
}

/// A cipher with its derived key and IV.
struct KeyedCipher {
    cipher: &'static Cipher,
    key: Vec<u8>,
    iv: Vec<u8>,
}

impl KeyedCipher {
    fn decrypt(&self, data: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let key = self.cipher.decrypt(&self.key, &self.iv, data);
        // About one wrong password in a few hundred yields valid padding, so also check that the result is
        // DER.
        let is_key = |key: &Vec<u8>| AnyRef::from_der(key).is_ok_and(|any| any.tag() == Tag::Sequence);
        key.filter(is_key).ok_or(DecryptError::WrongPassword)
    }
}

/// Decrypts the contents of a PKCS#8 `ENCRYPTED PRIVATE KEY` block.
///
/// # Errors
/// Fails if the password is wrong or the format is unknown.
pub(crate) fn decrypt_pkcs8(encrypted: &[u8], pass: &[u8]) -> Result<Vec<u8>, DecryptError> {
    let parts = AnyRef::from_der(encrypted).and_then(|any| {
        any.sequence(|reader| {
            let scheme = AlgorithmIdentifierRef::decode(reader)?;
            Ok::<_, der::Error>((scheme, <&OctetStringRef>::decode(reader)?))
        })
    });
    let (scheme, data) = parts.map_err(|_| DecryptError::UnknownFormat)?;
    let keyed_cipher = cipher_from_pbes2(scheme, pass).or_else(|| cipher_from_legacy_scheme(scheme, pass));
    keyed_cipher.ok_or(DecryptError::UnknownFormat)?.decrypt(data.as_bytes())
}

/// Decrypts a legacy PEM key whose `DEK-Info` header, `info`, gives the cipher and the IV.
///
/// # Errors
/// Fails if the password is wrong or the format is unknown.
pub(crate) fn decrypt_with_header(
    info: &str,
    encrypted: &[u8],
    pass: &[u8],
) -> Result<Vec<u8>, DecryptError> {
    cipher_from_header(info, pass).ok_or(DecryptError::UnknownFormat)?.decrypt(encrypted)
}

fn cipher_from_header(info: &str, pass: &[u8]) -> Option<KeyedCipher> {
    let (name, digits) = info.split_once(',')?;
    let cipher = Cipher::by_name(name)?;
    let digits = digits.as_bytes().chunks(2).map(std::str::from_utf8);
    let iv: Vec<u8> = digits.map(|pair| u8::from_str_radix(pair.ok()?, 16).ok()).collect::<Option<_>>()?;
    let salt = iv.get(..8)?;
    let (mut key, mut hash) = (Vec::new(), Vec::new());
    while key.len() < cipher.key_bytes {
        hash = Md5::digest([hash.as_slice(), pass, salt].concat()).to_vec();
        key.extend_from_slice(&hash);
    }
    key.truncate(cipher.key_bytes);
    Some(KeyedCipher { cipher, key, iv })
}

/// A key derivation function that takes a password, a salt and an iteration count.
type Derive = fn(&[u8], &[u8], u32, &mut [u8]);

/// The PBKDF2 variants by the OID of their HMAC. The first is the default.
const PBKDF2_HASHES: [(&str, Derive); 8] = [
    ("1.2.840.113549.2.7", pbkdf2_hmac::<Sha1>),
    ("1.2.840.113549.2.6", pbkdf2_hmac::<Md5>),
    ("1.2.840.113549.2.8", pbkdf2_hmac::<Sha224>),
    ("1.2.840.113549.2.9", pbkdf2_hmac::<Sha256>),
    ("1.2.840.113549.2.10", pbkdf2_hmac::<Sha384>),
    ("1.2.840.113549.2.11", pbkdf2_hmac::<Sha512>),
    ("1.2.840.113549.2.12", pbkdf2_hmac::<Sha512_224>),
    ("1.2.840.113549.2.13", pbkdf2_hmac::<Sha512_256>),
];

/// Source: RFC 8018, "PBES2"; RFC 7914, "ASN.1 Syntax".
fn cipher_from_pbes2(scheme: AlgorithmIdentifierRef<'_>, pass: &[u8]) -> Option<KeyedCipher> {
    let parts = scheme.parameters.filter(|_| scheme.oid.to_string() == "1.2.840.113549.1.5.13")?;
    let parts = parts.sequence(|reader| {
        let derivation = AlgorithmIdentifierRef::decode(reader)?;
        Ok::<_, der::Error>((derivation, AlgorithmIdentifierRef::decode(reader)?))
    });
    let (derivation, encryption) = parts.ok()?;
    let cipher = Cipher::by_oid(&encryption.oid.to_string())?;
    let iv = encryption.parameters?.decode_as::<&OctetStringRef>().ok()?.as_bytes().to_vec();
    let mut key = vec![0; cipher.key_bytes];
    let parts = derivation.parameters?;
    match derivation.oid.to_string().as_str() {
        "1.2.840.113549.1.5.12" => {
            let parts = parts.sequence(|reader| {
                let (salt, rounds) = (<&OctetStringRef>::decode(reader)?, u32::decode(reader)?);
                Option::<u32>::decode(reader)?;
                Ok::<_, der::Error>((salt, rounds, Option::<AlgorithmIdentifierRef<'_>>::decode(reader)?))
            });
            let (salt, rounds, hash) = parts.ok()?;
            let name = hash.map_or(PBKDF2_HASHES[0].0.to_owned(), |hash| hash.oid.to_string());
            let (_, derive) = PBKDF2_HASHES.iter().find(|(known, _)| *known == name)?;
            derive(pass, salt.as_bytes(), rounds, &mut key);
        }
        "1.3.6.1.4.1.11591.4.11" => {
            let parts = parts.sequence(|reader| {
                let (salt, cost) = (<&OctetStringRef>::decode(reader)?, u64::decode(reader)?);
                let (size, lanes) = (u32::decode(reader)?, u32::decode(reader)?);
                Option::<u32>::decode(reader)?;
                Ok::<_, der::Error>((salt, cost, size, lanes))
            });
            let (salt, cost, size, lanes) = parts.ok()?;
            let parameters = scrypt::Params::new(cost.checked_ilog2()? as u8, size, lanes).ok()?;
            scrypt::scrypt(pass, salt.as_bytes(), &parameters, &mut key).ok()?;
        }
        _ => return None,
    }
    Some(KeyedCipher { cipher, key, iv })
}

/// The key derivation function of a legacy (pre-PBES2) scheme.
#[derive(Clone, Copy)]
enum LegacyKdf {
    Pkcs12,
    Md5,
    Sha1,
}

/// The legacy (pre-PBES2) schemes by OID.
const LEGACY_SCHEMES: [(&str, LegacyKdf, &str); 8] = [
    ("1.2.840.113549.1.12.1.3", LegacyKdf::Pkcs12, "DES-EDE3-CBC"),
    ("1.2.840.113549.1.12.1.4", LegacyKdf::Pkcs12, "DES-EDE-CBC"),
    ("1.2.840.113549.1.12.1.5", LegacyKdf::Pkcs12, "RC2-CBC"),
    ("1.2.840.113549.1.12.1.6", LegacyKdf::Pkcs12, "RC2-40-CBC"),
    ("1.2.840.113549.1.5.3", LegacyKdf::Md5, "DES-CBC"),
    ("1.2.840.113549.1.5.6", LegacyKdf::Md5, "RC2-64-CBC"),
    ("1.2.840.113549.1.5.10", LegacyKdf::Sha1, "DES-CBC"),
    ("1.2.840.113549.1.5.11", LegacyKdf::Sha1, "RC2-64-CBC"),
];

fn cipher_from_legacy_scheme(scheme: AlgorithmIdentifierRef<'_>, pass: &[u8]) -> Option<KeyedCipher> {
    let name = scheme.oid.to_string();
    let (_, kdf, cipher) = LEGACY_SCHEMES.iter().find(|(known, ..)| *known == name)?;
    let cipher = Cipher::by_name(cipher)?;
    let parts = scheme.parameters?.sequence(|reader| {
        Ok::<_, der::Error>((<&OctetStringRef>::decode(reader)?.as_bytes(), u32::decode(reader)?))
    });
    let (salt, rounds) = parts.ok()?;
    let (key, iv) = match kdf {
        LegacyKdf::Pkcs12 => {
            let derive = |purpose, length| pkcs12_derive(pass, salt, rounds, purpose, length);
            (derive(1, cipher.key_bytes), derive(2, cipher.iv_bytes))
        }
        LegacyKdf::Md5 => pbkdf1::<Md5>(pass, salt, rounds),
        LegacyKdf::Sha1 => pbkdf1::<Sha1>(pass, salt, rounds),
    };
    Some(KeyedCipher { cipher, key, iv })
}

/// Derives a key and an IV of eight bytes each. Source: RFC 8018, "PBKDF1".
fn pbkdf1<D: Digest>(pass: &[u8], salt: &[u8], rounds: u32) -> (Vec<u8>, Vec<u8>) {
    let first = D::digest([pass, salt].concat());
    let hash = (1..rounds).fold(first, |hash, _| D::digest(hash));
    (hash[..8].to_vec(), hash[8..16].to_vec())
}

/// Source: RFC 7292, "Deriving Keys and IVs from Passwords and Salt", with SHA-1.
fn pkcs12_derive(pass: &[u8], salt: &[u8], rounds: u32, purpose: u8, length: usize) -> Vec<u8> {
    const BLOCK_BYTES: usize = 64;
    let fill = |text: &[u8]| -> Vec<u8> {
        let length = text.len().next_multiple_of(BLOCK_BYTES);
        text.iter().copied().cycle().take(length).collect()
    };
    let text = String::from_utf8_lossy(pass);
    let wide: Vec<u8> = text.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
    let (mut input, mut derived) = ([fill(salt), fill(&wide)].concat(), Vec::new());
    while derived.len() < length {
        let first = Sha1::new().chain_update([purpose; BLOCK_BYTES]).chain_update(&input).finalize();
        let hash = (1..rounds).fold(first, |hash, _| Sha1::digest(hash));
        derived.extend_from_slice(&hash);
        // Treat each block as a big-endian integer, and add two values: one, and the hash repeated to fill
        // the block's length.
        for block in input.as_chunks_mut::<BLOCK_BYTES>().0 {
            let mut carry = 1;
            for (index, byte) in block.iter_mut().enumerate().rev() {
                carry += u16::from(*byte) + u16::from(hash[index % hash.len()]);
                *byte = carry as u8;
                carry >>= 8;
            }
        }
    }
    derived.truncate(length);
    derived
}
