//! The tokens of a proxy's link whose requests changed nothing, and whose records are not in the replication stream.

use std::collections::VecDeque;

use pycluster_store::once::{SessionKey, Token};

use super::TokenRequest;

/// The sequence numbers that the proxy may still retry, by session. A link has a few sessions.
#[derive(Debug, Default)]
pub struct UnloggedTokens(Vec<(SessionKey, VecDeque<u64>)>);

impl UnloggedTokens {
    /// Adds the token of `request`. Forgets the tokens that it acknowledges, and sessions created up to `expired_ms`.
    pub fn add(&mut self, request: &TokenRequest, expired_ms: i64) {
        let Token { session, sequence } = request.token;
        let Some((_, sequences)) = self.0.iter_mut().rfind(|(key, _)| *key == session) else {
            self.0.retain(|(key, _)| key.created_ms() > expired_ms);
            return self.0.push((session, VecDeque::from([sequence])));
        };
        while sequences.pop_front_if(|first| *first < request.acknowledged).is_some() {}
        sequences.push_back(sequence);
    }

    /// Returns the tokens that `request` does not acknowledge.
    pub fn into_unacknowledged(self, request: &TokenRequest) -> impl Iterator<Item = Token> {
        let tokens = self.0.into_iter().flat_map(|(session, sequences)| {
            sequences.into_iter().map(move |sequence| Token { session, sequence })
        });
        tokens
            .filter(|token| token.session != request.token.session || token.sequence >= request.acknowledged)
    }
}
