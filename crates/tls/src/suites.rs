//! Selects the cipher suites that the settings allow.

use rustls::crypto::{CryptoProvider, ring};

use super::settings::TlsSettings;

/// Returns the crypto provider, restricted to the suites that `tls-ciphersuites` and `tls-ciphers` allow.
pub(crate) fn build_crypto_provider(settings: &TlsSettings) -> Result<CryptoProvider, String> {
    #[expect(deprecated, reason = "the suggested replacement needs more than a C compiler to build")]
    let mut provider = ring::default_provider();
    let wanted: Vec<&str> = settings.ciphersuites.split(':').filter(|name| !name.is_empty()).collect();
    provider.cipher_suites.retain(|suite| {
        let name = format!("{:?}", suite.suite());
        if suite.tls13().is_some() {
            wanted.is_empty() || wanted.contains(&name.replace("TLS13_", "TLS_").as_str())
        } else {
            settings.ciphers.is_empty() || cipher_list_allows(&settings.ciphers, &openssl_name(&name))
        }
    });
    if provider.cipher_suites.iter().all(|suite| suite.tls13().is_none()) {
        return Err(format!("Failed to configure ciphersuites: {}", settings.ciphersuites));
    }
    Ok(provider)
}

/// Returns the OpenSSL name of a TLS 1.2 suite, such as `ECDHE-RSA-AES128-GCM-SHA256`.
fn openssl_name(name: &str) -> String {
    let name =
        name.trim_start_matches("TLS_").replace("_WITH_", "-").replace("AES_", "AES").replace('_', "-");
    name.replace("POLY1305-SHA256", "POLY1305")
}

/// Returns whether an OpenSSL cipher list includes `suite`, given by its OpenSSL name.
///
/// All supported suites use ECDHE key exchange and authenticated encryption, so most keywords match either
/// all of them or none.
fn cipher_list_allows(list: &str, suite: &str) -> bool {
    let mut is_allowed = false;
    for entry in list.split([':', ',', ' ', ';']).filter(|entry| !entry.is_empty()) {
        let keywords = entry.trim_start_matches(['!', '-']);
        if !keywords.split('+').all(|keyword| keyword_matches(keyword, suite)) {
            continue;
        }
        if entry.starts_with('!') {
            return false;
        }
        is_allowed = !entry.starts_with('-');
    }
    is_allowed
}

fn keyword_matches(keyword: &str, suite: &str) -> bool {
    match keyword {
        "ALL" | "DEFAULT" | "HIGH" | "TLSv1.2" | "ECDHE" | "EECDH" | "kECDHE" | "kEECDH" => true,
        "aRSA" => suite.contains("-RSA-"),
        "ECDSA" | "aECDSA" => suite.contains("-ECDSA-"),
        "AES" | "AESGCM" => suite.contains("AES"),
        "AES128" | "AES256" | "CHACHA20" => suite.contains(keyword),
        _ => keyword == suite,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tls12_suite_names(ciphers: &str) -> Vec<String> {
        let settings = TlsSettings { ciphers: ciphers.to_owned(), ..TlsSettings::default() };
        let suites = build_crypto_provider(&settings).unwrap().cipher_suites;
        let older = suites.iter().filter(|suite| suite.tls13().is_none());
        older.map(|suite| openssl_name(&format!("{:?}", suite.suite()))).collect()
    }

    #[test]
    fn cipher_list_selects_the_same_suites_as_openssl() {
        let all = tls12_suite_names("");
        assert_eq!(all.len(), 6);
        for list in
            ["DEFAULT:!MEDIUM", "HIGH:!aNULL:!MD5:!RSA", "ECDHE+AESGCM:ECDHE+CHACHA20", "ALL:@STRENGTH"]
        {
            assert_eq!(tls12_suite_names(list), all, "{list}");
        }
        assert_eq!(tls12_suite_names("ECDHE-RSA-AES256-GCM-SHA384"), ["ECDHE-RSA-AES256-GCM-SHA384"]);
        assert_eq!(
            tls12_suite_names("ECDHE-ECDSA-CHACHA20-POLY1305 AES256-SHA"),
            ["ECDHE-ECDSA-CHACHA20-POLY1305"]
        );
        assert_eq!(tls12_suite_names("aRSA+AES128:!AES256:aRSA+AES256"), ["ECDHE-RSA-AES128-GCM-SHA256"]);
        assert_eq!(tls12_suite_names("HIGH:-AES128:-CHACHA20:!ECDSA"), ["ECDHE-RSA-AES256-GCM-SHA384"]);
        assert_eq!(tls12_suite_names("AES256-SHA"), Vec::<String>::new());
    }
}
