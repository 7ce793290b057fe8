//! The block ciphers for encrypted private keys, under their OpenSSL names.

use aes::{Aes128, Aes192, Aes256};
use aria::{Aria128, Aria192, Aria256};
use camellia::{Camellia128, Camellia192, Camellia256};
use cbc::Decryptor;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use des::{Des, TdesEde2, TdesEde3};
use rc2::Rc2;
use sm4::Sm4;

/// Decrypts data given a key and an IV. Returns `None` if decryption fails, as with a wrong key.
type Decrypt = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

/// A block cipher in CBC mode.
pub(crate) struct Cipher {
    /// The name used in a PEM `DEK-Info` header.
    name: &'static str,
    /// The ASN.1 object identifier, or empty if there is none.
    oid: &'static str,
    pub key_bytes: usize,
    pub(crate) iv_bytes: usize,
    decrypt: Decrypt,
}

const CIPHERS: [Cipher; 16] = [
    cbc_cipher::<Aes128>("AES-128-CBC", "2.16.840.1.101.3.4.1.2", 16, 16),
    cbc_cipher::<Aes192>("AES-192-CBC", "2.16.840.1.101.3.4.1.22", 24, 16),
    cbc_cipher::<Aes256>("AES-256-CBC", "2.16.840.1.101.3.4.1.42", 32, 16),
    cbc_cipher::<Aria128>("ARIA-128-CBC", "1.2.410.200046.1.1.2", 16, 16),
    cbc_cipher::<Aria192>("ARIA-192-CBC", "1.2.410.200046.1.1.7", 24, 16),
    cbc_cipher::<Aria256>("ARIA-256-CBC", "1.2.410.200046.1.1.12", 32, 16),
    cbc_cipher::<Camellia128>("CAMELLIA-128-CBC", "1.2.392.200011.61.1.1.1.2", 16, 16),
    cbc_cipher::<Camellia192>("CAMELLIA-192-CBC", "1.2.392.200011.61.1.1.1.3", 24, 16),
    cbc_cipher::<Camellia256>("CAMELLIA-256-CBC", "1.2.392.200011.61.1.1.1.4", 32, 16),
    cbc_cipher::<Des>("DES-CBC", "1.3.14.3.2.7", 8, 8),
    cbc_cipher::<TdesEde2>("DES-EDE-CBC", "", 16, 8),
    cbc_cipher::<TdesEde3>("DES-EDE3-CBC", "1.2.840.113549.3.7", 24, 8),
    cbc_cipher::<Rc2>("RC2-40-CBC", "", 5, 8),
    cbc_cipher::<Rc2>("RC2-64-CBC", "", 8, 8),
    cbc_cipher::<Rc2>("RC2-CBC", "", 16, 8),
    cbc_cipher::<Sm4>("SM4-CBC", "1.2.156.10197.1.104.2", 16, 16),
];

const fn cbc_cipher<C: BlockCipherDecrypt + KeyInit>(
    name: &'static str,
    oid: &'static str,
    key_bytes: usize,
    iv_bytes: usize,
) -> Cipher {
    Cipher { name, oid, key_bytes, iv_bytes, decrypt: decrypt::<C> }
}

fn decrypt<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mut data = data.to_vec();
    let decryptor = Decryptor::<C>::new_from_slices(key, iv).ok()?;
    let length = decryptor.decrypt_padded::<Pkcs7>(&mut data).ok()?.len();
    data.truncate(length);
    Some(data)
}

impl Cipher {
    /// Looks up a cipher by its name in a PEM header.
    pub(crate) fn by_name(name: &str) -> Option<&'static Self> {
        const { &CIPHERS }.iter().find(|cipher| cipher.name.eq_ignore_ascii_case(name))
    }

    /// Looks up a cipher by its OID in dotted notation.
    pub(crate) fn by_oid(oid: &str) -> Option<&'static Self> {
        const { &CIPHERS }.iter().find(|cipher| cipher.oid == oid)
    }

    /// Decrypts `data`. Returns `None` if decryption fails, as with a wrong key.
    pub(crate) fn decrypt(&self, key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
        (self.decrypt)(key, iv, data)
    }
}
