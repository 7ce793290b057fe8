//! Challenge-response authentication for the cluster's own processes. The cluster secret is never sent.
//!
//! The caller sends a nonce and receives a fresh nonce from the node. Both the caller's proof and the node's
//! answer are HMACs over the two nonces, so neither side's messages can be replayed.
//! `runtime/member_login.py` and the server's search coordinator implement the caller.

use hmac::{Hmac, KeyInit, Mac};
use pycluster_system::clock::random_bytes;
use sha2::Sha256;

/// The default user, which applies to clients until they log in. It always exists.
pub const DEFAULT_USER: &[u8] = b"default";

/// The user name with which a cluster's nodes and supervisor log in. It contains a space, so no ACL user can
/// have it.
pub const INTERNAL_USER: &[u8] = b"internal connection";

/// The option in a proxy's handshake for a link whose clients are subject to protected mode.
pub const NEEDS_CREDENTIALS_OPTION: &str = "needs-credentials";

const NONCE_BYTES: usize = 32;
const NONCE_HEX_LEN: usize = 2 * NONCE_BYTES;

/// The side that computes a proof. One side's proof is not valid for the other.
#[derive(Clone, Copy, Debug)]
enum Side {
    Caller,
    Node,
}

/// The caller's nonce followed by the node's nonce, both in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Challenge(String);

impl Challenge {
    /// Creates a challenge for the caller's nonce. Returns `None` unless the nonce is 64 lowercase
    /// hexadecimal digits.
    pub fn for_nonce(nonce: &[u8]) -> Option<Self> {
        let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if nonce.len() != NONCE_HEX_LEN || !nonce.iter().all(is_digit) {
            return None;
        }
        let theirs = nonce.iter().copied().map(char::from);
        Some(Self(theirs.chain(Self::new_nonce().chars()).collect()))
    }

    /// Returns a random nonce.
    pub fn new_nonce() -> String {
        let mut nonce = [0; NONCE_BYTES];
        random_bytes(&mut nonce);
        to_hex(&nonce)
    }

    /// Creates the caller's copy of a challenge.
    pub fn from_nonces(caller_nonce: &str, node_nonce: &[u8]) -> Self {
        Self(format!("{caller_nonce}{}", String::from_utf8_lossy(node_nonce)))
    }

    /// Returns the caller's proof, or an empty string if there is no secret.
    pub fn caller_proof(&self, secret: &[u8]) -> String {
        self.mac(secret, Side::Caller).map(|mac| to_hex(&mac.finalize().into_bytes())).unwrap_or_default()
    }

    /// Returns whether `proof` shows that the node has the secret.
    pub fn is_node_proof(&self, secret: &[u8], proof: &[u8]) -> bool {
        let both = self.mac(secret, Side::Node).zip(from_hex(proof));
        both.is_some_and(|(mac, proof)| mac.verify_slice(&proof).is_ok())
    }

    /// Returns the node's nonce, which is sent to the caller.
    pub fn nonce(&self) -> &str {
        &self.0[NONCE_HEX_LEN..]
    }

    /// Verifies the caller's proof and, if it is valid, returns the node's proof.
    pub fn verify_and_respond(&self, secret: &[u8], proof: &[u8]) -> Option<String> {
        let proof = from_hex(proof)?;
        self.mac(secret, Side::Caller)?.verify_slice(&proof).ok()?;
        Some(to_hex(&self.mac(secret, Side::Node)?.finalize().into_bytes()))
    }

    /// Returns the HMAC for one side, or `None` if the secret is empty, in which case no proof is valid.
    fn mac(&self, secret: &[u8], side: Side) -> Option<Hmac<Sha256>> {
        if secret.is_empty() {
            return None;
        }
        let purpose = match side {
            Side::Caller => "pycluster login of who calls ",
            Side::Node => "pycluster login of the node ",
        };
        let mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC accepts keys of any length");
        Some(mac.chain_update(purpose).chain_update(&self.0))
    }
}

/// Returns the token that a relay presents when it forwards clients to an incarnation. Returns an empty
/// string if there is no secret. `bus/plain/relay.py` computes the same token.
///
/// An eavesdropper who learns the token gains only a local client's rights, plus the ability to choose
/// the reported address.
pub fn relay_token(secret: &[u8], run_id: &str) -> String {
    sign(secret, &[b"pycluster relay to run ", run_id.as_bytes()])
}

/// Returns the token with which a proxy opens a link to an incarnation. The token also vouches for the user names in the certificate of the proxy's client, so a token of one link grants no other link's identity.
pub fn proxy_token(secret: &[u8], run_id: &str, certificate_users: &[u8]) -> String {
    sign(secret, &[b"pycluster proxy to run ", run_id.as_bytes(), b" for ", certificate_users])
}

/// Returns the HMAC of the concatenated `parts`, or an empty string if there is no secret.
fn sign(secret: &[u8], parts: &[&[u8]]) -> String {
    if secret.is_empty() {
        return String::new();
    }
    let mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC accepts keys of any length");
    to_hex(&parts.iter().fold(mac, |mac, part| mac.chain_update(part)).finalize().into_bytes())
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(digits: &[u8]) -> Option<Vec<u8>> {
    let text =
        std::str::from_utf8(digits).ok().filter(|text| text.len() == NONCE_HEX_LEN && text.is_ascii())?;
    (0..NONCE_HEX_LEN).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_is_bound_to_its_challenge_secret_and_side() {
        let challenge = Challenge("0".repeat(NONCE_HEX_LEN) + &"1".repeat(NONCE_HEX_LEN));
        let proof = to_hex(&challenge.mac(b"secret", Side::Caller).unwrap().finalize().into_bytes());
        // Same test vector as in tests/unit/runtime/test_member_login.py.
        assert_eq!(proof, "462241a452403d165086d20c14a78dd236eba471d519923da73fac3a71c096d4");
        let answer = challenge.verify_and_respond(b"secret", proof.as_bytes()).unwrap();
        assert_eq!(answer, "6789a7d511ac8555634eb6b38ccd84f392144ff1a76c8b9d3667857793ddad5f");
        assert_eq!(challenge.caller_proof(b"secret"), proof);
        assert!(challenge.is_node_proof(b"secret", answer.as_bytes()));
        assert!(!challenge.is_node_proof(b"secret", proof.as_bytes()));
        assert_eq!(challenge.verify_and_respond(b"secret", answer.as_bytes()), None);
        assert_eq!(challenge.verify_and_respond(b"another", proof.as_bytes()), None);
        assert_eq!(challenge.verify_and_respond(b"", proof.as_bytes()), None);
        let next = Challenge::for_nonce(&challenge.0.as_bytes()[..NONCE_HEX_LEN]).unwrap();
        assert_eq!(next.verify_and_respond(b"secret", proof.as_bytes()), None);
    }

    #[test]
    fn relay_token_matches_the_test_vector() {
        // Same test vector as in tests/unit/cluster/test_plain_relay.py.
        let expected = "db92b269731f6e3cba5b571194274fef9ba098b66809092b8ed1e7fe821eb746";
        assert_eq!(relay_token(b"secret", &"f".repeat(40)), expected);
        assert_eq!(relay_token(b"", &"f".repeat(40)), "");
    }

    #[test]
    fn challenge_requires_a_valid_nonce_and_returns_a_fresh_one() {
        let nonce = b"5f".repeat(NONCE_BYTES);
        let challenges = [Challenge::for_nonce(&nonce).unwrap(), Challenge::for_nonce(&nonce).unwrap()];
        assert_ne!(challenges[0].nonce(), challenges[1].nonce());
        for wrong in [&nonce[1..], &b"5F".repeat(NONCE_BYTES), "é".repeat(NONCE_BYTES).as_bytes(), b""] {
            assert_eq!(Challenge::for_nonce(wrong), None);
            assert_eq!(challenges[0].verify_and_respond(b"secret", wrong), None);
        }
    }
}
