//! The operators of filter expressions.

use super::value::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
    Not,
}

impl Operator {
    /// The spellings. Each comes before those that are a prefix of it.
    pub(super) const SPELLINGS: [(&str, Self); 19] = [
        ("or", Self::Or),
        ("||", Self::Or),
        ("and", Self::And),
        ("&&", Self::And),
        ("==", Self::Equal),
        ("!=", Self::NotEqual),
        ("<=", Self::LessOrEqual),
        ("<", Self::Less),
        (">=", Self::GreaterOrEqual),
        (">", Self::Greater),
        ("in", Self::In),
        ("+", Self::Add),
        ("-", Self::Subtract),
        ("**", Self::Power),
        ("*", Self::Multiply),
        ("/", Self::Divide),
        ("%", Self::Remainder),
        ("not", Self::Not),
        ("!", Self::Not),
    ];

    pub(super) fn is_unary(self) -> bool {
        self == Self::Not
    }

    /// Whether this operator is applied before the operator `later`, which follows it in the text.
    pub(super) fn precedes(self, later: Self) -> bool {
        self.precedence() >= later.precedence() && (self, later) != (Self::Power, Self::Power)
    }

    /// The result, with 1 for true and 0 for false. A unary operator ignores `left`.
    pub(super) fn apply(self, left: &Value<'_>, right: &Value<'_>) -> f64 {
        match self {
            Self::Or => (left.is_true() || right.is_true()).into(),
            Self::And => (left.is_true() && right.is_true()).into(),
            Self::Equal => left.equals(right).into(),
            Self::NotEqual => (!left.equals(right)).into(),
            Self::Less => (left.to_number() < right.to_number()).into(),
            Self::LessOrEqual => (left.to_number() <= right.to_number()).into(),
            Self::Greater => (left.to_number() > right.to_number()).into(),
            Self::GreaterOrEqual => (left.to_number() >= right.to_number()).into(),
            Self::In => right.contains(left).into(),
            Self::Add => left.to_number() + right.to_number(),
            Self::Subtract => left.to_number() - right.to_number(),
            Self::Multiply => left.to_number() * right.to_number(),
            Self::Divide => left.to_number() / right.to_number(),
            Self::Remainder => left.to_number() % right.to_number(),
            Self::Power => left.to_number().powf(right.to_number()),
            Self::Not => (!right.is_true()).into(),
        }
    }

    fn precedence(self) -> u8 {
        match self {
            Self::Or => 0,
            Self::And => 1,
            Self::Equal | Self::NotEqual | Self::In => 2,
            Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual => 2,
            Self::Add | Self::Subtract => 3,
            Self::Multiply | Self::Divide | Self::Remainder => 4,
            Self::Power => 5,
            Self::Not => 6,
        }
    }
}
