//! A parsed query. Fields are identified by their position in the schema.

use std::ops::Bound;

use pycluster_vector::Vector;

use crate::index::{Circle, TermId, number_key};
use crate::text::Pattern;

/// A set of TEXT fields, with one bit per ordinal.
pub(super) type TextFields = u128;

pub(super) struct Query {
    pub filter: Node,
    pub knn: Option<(usize, VectorClause)>,
}

pub(super) enum Node {
    All,
    Nothing,
    /// `is_expansion` marks a form that was derived from a term of the query: a stem, or the unsplit term.
    Text {
        fields: TextFields,
        terms: Terms,
        is_expansion: bool,
    },
    Tag {
        field: u16,
        terms: Terms,
    },
    Numeric {
        field: u16,
        range: NumberRange,
    },
    Geo {
        field: u16,
        circle: Circle,
    },
    VectorRange {
        radius: f64,
        clause: Box<VectorClause>,
    },
    Missing {
        field: u16,
    },
    And {
        children: Vec<Node>,
        proximity: Proximity,
    },
    Or(Vec<Node>),
    Not(Box<Node>),
    /// Matches every document, and adds to the score of those that its child matches.
    Optional(Box<Node>),
    Weighted(f64, Box<Node>),
}

/// Alternative patterns, and the terms of a dictionary that they select.
pub(super) struct Terms {
    pub patterns: Vec<Pattern>,
    /// Sorted. Empty until the query is bound to an index.
    pub ids: Vec<TermId>,
}

/// Constraints on the positions of the words that the children of an intersection match.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Proximity {
    pub slop: Option<u32>,
    pub in_order: bool,
}

pub(super) struct NumberRange {
    pub min: Bound<f64>,
    pub max: Bound<f64>,
}

/// The arguments that KNN and `VECTOR_RANGE` share.
pub(super) struct VectorClause {
    pub field: u16,
    pub vector: Vector,
    pub distance_name: Option<Vec<u8>>,
    pub ef: Option<usize>,
    pub epsilon: Option<f64>,
    /// `HYBRID_POLICY ADHOC_BF`: KNN computes the distance of every candidate instead of searching the graph.
    pub is_exact: bool,
}

impl Node {
    pub(super) fn children(&self) -> &[Node] {
        match self {
            Self::And { children, .. } | Self::Or(children) => children,
            Self::Not(child) | Self::Optional(child) | Self::Weighted(_, child) => {
                std::slice::from_ref(child)
            }
            _ => &[],
        }
    }

    pub(super) fn children_mut(&mut self) -> &mut [Node] {
        match self {
            Self::And { children, .. } | Self::Or(children) => children,
            Self::Not(child) | Self::Optional(child) | Self::Weighted(_, child) => {
                std::slice::from_mut(child)
            }
            _ => &mut [],
        }
    }

    /// The proximity of an intersection, including the one of the words of a parameter.
    pub(super) fn proximity_mut(&mut self) -> Option<&mut Proximity> {
        match self {
            Self::And { proximity, .. } => Some(proximity),
            Self::Or(children) => match &mut children[..] {
                [Self::And { proximity, .. }, Self::Text { is_expansion: true, .. }] => Some(proximity),
                _ => None,
            },
            _ => None,
        }
    }

    /// True if the node's form guarantees that it matches every document.
    pub(super) fn matches_all(&self) -> bool {
        match self {
            Self::All | Self::Optional(_) => true,
            Self::Weighted(_, child) => child.matches_all(),
            Self::And { children, proximity } => {
                *proximity == Proximity::default() && children.iter().all(Self::matches_all)
            }
            _ => false,
        }
    }
}

impl Terms {
    pub(super) fn new(patterns: Vec<Pattern>) -> Self {
        Self { patterns, ids: Vec::new() }
    }
}

impl NumberRange {
    /// The smallest and the largest key in the range.
    pub(super) fn keys(&self) -> (u64, u64) {
        let key = |bound, step: i64, unbounded| match bound {
            Bound::Included(number) => number_key(number),
            Bound::Excluded(number) => number_key(number).saturating_add_signed(step),
            Bound::Unbounded => unbounded,
        };
        (key(self.min, 1, 0), key(self.max, -1, u64::MAX))
    }
}
