//! Builds a candidate dictionary from a sample, and compares it with the current one on held-out values.

use std::mem::take;

use pycluster_compression::{Compressor, Dictionary};

use super::sampler::{HELD_OUT_INTERVAL, Sample, SampledValue, Sampler};
use crate::keyspace::databases::Databases;

/// A candidate must make the held-out values smaller by `1 / GAIN_DIVISOR` to justify a pass over all keys.
const GAIN_DIVISOR: u64 = 20;

/// The saving that compression would achieve, according to a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompressionEstimate {
    pub sampled_values: u64,
    /// The saving for the whole keyspace.
    pub saved_bytes: u64,
}

/// The result of a training.
pub(in crate::keyspace) struct Candidate {
    pub dictionary: Dictionary,
    /// Whether the dictionary is clearly better than the current one.
    pub is_better: bool,
    pub estimate: CompressionEstimate,
}

/// A training in progress.
pub(in crate::keyspace) enum Training {
    Sampling(Sampler),
    Evaluating(Evaluation),
    /// No dictionary ID was free.
    Failed,
}

impl Training {
    pub(in crate::keyspace) fn new(databases: &Databases) -> Self {
        Self::Sampling(Sampler::new(databases))
    }

    /// Works for at most about half a millisecond. Returns true once the training has ended.
    pub(in crate::keyspace) fn step(&mut self, databases: &Databases, current: Option<&Dictionary>) -> bool {
        match self {
            Self::Sampling(sampler) => {
                if sampler.step(databases) {
                    let sample = take(&mut sampler.sample);
                    *self = match Dictionary::new(&sample.dictionary_content()) {
                        Some(dictionary) => Self::Evaluating(Evaluation::new(dictionary, sample)),
                        None => Self::Failed,
                    };
                }
                false
            }
            Self::Evaluating(evaluation) => evaluation.step(current),
            Self::Failed => true,
        }
    }

    /// Returns the result of a training that has ended.
    pub(in crate::keyspace) fn finish(self) -> Option<Candidate> {
        let Self::Evaluating(evaluation) = self else { return None };
        let Evaluation { dictionary, sample, current_bytes, candidate_bytes, saved_bytes, .. } = evaluation;
        let estimate = CompressionEstimate {
            sampled_values: sample.values().len() as u64,
            saved_bytes: HELD_OUT_INTERVAL as u64 * saved_bytes * sample.stride,
        };
        let is_better = candidate_bytes < current_bytes - current_bytes / GAIN_DIVISOR;
        Some(Candidate { dictionary, is_better, estimate })
    }

    /// Returns the heap memory that the training uses.
    pub(in crate::keyspace) fn memory_bytes(&self) -> usize {
        match self {
            Self::Sampling(sampler) => sampler.sample.memory_bytes(),
            Self::Evaluating(Evaluation { sample, .. }) => {
                Dictionary::MEMORY_BYTES + sample.memory_bytes() + Compressor::MEMORY_BYTES
            }
            Self::Failed => 0,
        }
    }
}

/// Compresses the held-out values with both dictionaries.
pub(in crate::keyspace) struct Evaluation {
    dictionary: Dictionary,
    sample: Sample,
    compressor: Compressor,
    next_index: usize,
    /// The stored size of the values so far, with each dictionary.
    current_bytes: u64,
    candidate_bytes: u64,
    /// The candidate's saving so far, extrapolated to the full lengths of the values.
    saved_bytes: u64,
}

impl Evaluation {
    fn new(dictionary: Dictionary, sample: Sample) -> Self {
        Self {
            dictionary,
            sample,
            compressor: Compressor::default(),
            next_index: 0,
            current_bytes: 0,
            candidate_bytes: 0,
            saved_bytes: 0,
        }
    }

    /// Indexes a part of the dictionary, or evaluates one value. Returns true if none was left.
    fn step(&mut self, current: Option<&Dictionary>) -> bool {
        if self.dictionary.index_step() {
            return false;
        }
        let Some(SampledValue { bytes: value, full_len }) = self.sample.held_out(self.next_index) else {
            return true;
        };
        let mut stored_bytes = |dictionary| {
            self.compressor.compress(dictionary, value).map_or(value.len(), |frame| frame.as_bytes().len())
        };
        let candidate_bytes = stored_bytes(&self.dictionary);
        self.current_bytes += current.map_or(value.len(), stored_bytes) as u64;
        self.candidate_bytes += candidate_bytes as u64;
        self.saved_bytes += ((value.len() - candidate_bytes) * full_len / value.len()) as u64;
        self.next_index += 1;
        false
    }
}
