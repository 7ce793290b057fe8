//! The eviction pool: the best candidates from several sampling rounds.

/// Pool capacity. It exceeds the number of keys evicted between two sampling rounds.
const POOL_SIZE: usize = 24;
/// Once the pool has this many candidates, a key is added only if it outscores the worst candidate. Worse
/// keys would mostly be displaced right away, and inserting a key costs more than scoring it.
const SCORE_FILTER_MIN_CANDIDATES: usize = 12;
/// Capacity that a candidate's key buffer retains for reuse.
const KEY_BUFFER_CAPACITY: usize = 256;

/// A candidate for eviction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Candidate {
    /// Candidates with higher scores are evicted first.
    pub score: u64,
    pub db: usize,
    pub key: Vec<u8>,
    /// Address of the entry when it was sampled, used to detect duplicates.
    address: usize,
}

/// The best candidates so far, sorted worst first. Keeping candidates across rounds approximates the true
/// order of all keys better than taking the best of each round.
#[derive(Debug, Default)]
pub(super) struct EvictionPool {
    candidates: Vec<Candidate>,
    /// Removed candidates, kept so that their key buffers can be reused.
    free_list: Vec<Candidate>,
}

impl EvictionPool {
    /// Adds a key to the pool if its score is high enough. `address` is the address of its entry. `key`
    /// returns its name, or `None` if it is protected, and is called only for a high enough score.
    #[inline]
    pub(super) fn offer<'a>(
        &mut self,
        score: u64,
        db: usize,
        address: usize,
        key: impl FnOnce() -> Option<&'a [u8]>,
    ) {
        if (self.candidates.len() < SCORE_FILTER_MIN_CANDIDATES || score > self.candidates[0].score)
            && let Some(key) = key()
        {
            self.insert(score, db, address, key);
        }
    }

    fn insert(&mut self, score: u64, db: usize, address: usize, key: &[u8]) {
        let index = self.candidates.partition_point(|candidate| candidate.score < score);
        let full = self.candidates.len() == POOL_SIZE;
        // Compare addresses because comparing keys is slower. If the address belonged to a different key,
        // this key is skipped until it is sampled again.
        if self.candidates.iter().any(|candidate| candidate.address == address) {
            return;
        }
        let inserted = if full {
            // Replace the worst candidate.
            self.candidates[..index].rotate_left(1);
            &mut self.candidates[index - 1]
        } else {
            self.candidates.insert(index, self.free_list.pop().unwrap_or_default());
            &mut self.candidates[index]
        };
        (inserted.score, inserted.db, inserted.address) = (score, db, address);
        inserted.key.clear();
        inserted.key.shrink_to(KEY_BUFFER_CAPACITY);
        inserted.key.extend_from_slice(key);
    }

    /// Returns the candidate with the highest score.
    pub(super) fn best(&self) -> Option<&Candidate> {
        self.candidates.last()
    }

    /// Removes and returns the best candidate. Its key may have been deleted or accessed since it was
    /// sampled.
    pub(crate) fn pop_best(&mut self) -> Option<&Candidate> {
        self.free_list.push(self.candidates.pop()?);
        self.free_list.last()
    }

    /// Discards all candidates. Call this when the meaning of scores changes.
    pub(super) fn clear(&mut self) {
        self.candidates.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_pool_pops_the_highest_scores_first() {
        let mut pool = EvictionPool::default();
        for index in 0..100u64 {
            let score = index * 37 % 100;
            let key = score.to_string();
            (0..2).for_each(|_| pool.offer(score, 0, index as usize, || Some(key.as_bytes())));
        }
        let scores: Vec<u64> =
            std::iter::from_fn(|| pool.pop_best().map(|candidate| candidate.score)).collect();
        assert_eq!(scores, (76..100).rev().collect::<Vec<_>>());
    }
}
