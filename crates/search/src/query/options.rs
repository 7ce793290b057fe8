//! The options of a command that affect which documents match and how they are scored.

use std::collections::HashMap;
use std::sync::Arc;

use super::Scorer;
use crate::text::{Language, Synonyms};

#[derive(Clone, Debug)]
pub struct QueryOptions {
    pub params: HashMap<Vec<u8>, Vec<u8>>,
    /// Dialects 2, 3 and 4 have the same syntax.
    pub dialect: u8,
    pub scorer: Scorer,
    /// If false, all scores are 0.
    pub needs_scores: bool,
    /// Disables stemming and synonyms.
    pub verbatim: bool,
    pub synonyms: Arc<Synonyms>,
    pub no_stopwords: bool,
    /// The default is the language of the index.
    pub language: Option<Language>,
    /// The most words that may come between the terms of an intersection.
    pub slop: Option<u32>,
    pub in_order: bool,
    pub in_fields: Option<Vec<Vec<u8>>>,
    pub in_keys: Option<Vec<Vec<u8>>>,
    /// Further clauses in dialect 2 that must match. They apply before KNN.
    pub filters: Vec<Vec<u8>>,
}

impl Default for QueryOptions {
    fn default() -> Self {
        Self {
            params: HashMap::new(),
            dialect: 1,
            scorer: Scorer::default(),
            needs_scores: false,
            verbatim: false,
            synonyms: Arc::default(),
            no_stopwords: false,
            language: None,
            slop: None,
            in_order: false,
            in_fields: None,
            in_keys: None,
            filters: Vec::new(),
        }
    }
}
