//! The eviction pool: the best candidates of several samplings.

/// Candidates that are kept: some more than are evicted from one look at the keys to the next.
const POOL_SIZE: usize = 24;
/// With so many, only one that is better than the worst is kept. Filling up with worse ones would have most of them pushed out
/// again at once, and keeping a key costs more than looking at it.
const PLENTY: usize = 12;
/// Room for a key that is kept for the next one.
const KEY_BYTES_KEPT: usize = 256;

/// A key that may be evicted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    /// The higher, the better to be evicted.
    pub score: u64,
    pub db: usize,
    pub key: Vec<u8>,
    /// Where its entry lay.
    address: usize,
}

/// The best candidates so far, worst first. Sampling over several rounds comes closer to the true order of all keys
/// than each round's best alone.
#[derive(Debug, Default)]
pub struct EvictionPool {
    candidates: Vec<Candidate>,
    /// Those that were taken out, for their room.
    taken: Vec<Candidate>,
}

impl EvictionPool {
    /// Consider a key, whose entry lies at `address`.
    #[inline]
    pub fn offer<'a>(&mut self, score: u64, db: usize, address: usize, key: impl FnOnce() -> &'a [u8]) {
        if self.candidates.len() < PLENTY || score > self.candidates[0].score {
            self.keep(score, db, address, key());
        }
    }

    fn keep(&mut self, score: u64, db: usize, address: usize, key: &[u8]) {
        let place = self.candidates.partition_point(|candidate| candidate.score < score);
        let full = self.candidates.len() == POOL_SIZE;
        // Keys are seldom compared, which takes longer. If another one lay there, this one's turn comes again.
        if self.candidates.iter().any(|candidate| candidate.address == address) {
            return;
        }
        let kept = if full {
            // The worst one makes room.
            self.candidates[..place].rotate_left(1);
            &mut self.candidates[place - 1]
        } else {
            self.candidates.insert(place, self.taken.pop().unwrap_or_default());
            &mut self.candidates[place]
        };
        (kept.score, kept.db, kept.address) = (score, db, address);
        kept.key.clear();
        kept.key.shrink_to(KEY_BYTES_KEPT);
        kept.key.extend_from_slice(key);
    }

    /// The best candidate.
    pub fn best(&self) -> Option<&Candidate> {
        self.candidates.last()
    }

    /// Take the best candidate out. Its key may be gone or have been used meanwhile.
    pub fn take_best(&mut self) -> Option<&Candidate> {
        self.taken.push(self.candidates.pop()?);
        self.taken.last()
    }

    /// Forget all, when scores mean something else from now on.
    pub fn clear(&mut self) {
        self.candidates.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pool_keeps_the_best_of_all_that_were_offered_and_gives_the_best_first() {
        let mut pool = EvictionPool::default();
        for index in 0..100u64 {
            let score = index * 37 % 100;
            let key = score.to_string();
            (0..2).for_each(|_| pool.offer(score, 0, index as usize, || key.as_bytes()));
        }
        let scores: Vec<u64> =
            std::iter::from_fn(|| pool.take_best().map(|candidate| candidate.score)).collect();
        assert_eq!(scores, (76..100).rev().collect::<Vec<_>>());
    }
}
