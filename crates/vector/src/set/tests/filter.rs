//! Filter expressions: a naive evaluator, fuzzing and limits. The differential tests compare them with Redis.

use crate::set::{Expression, ExpressionError};
use crate::tests::Random;

const ATTRIBUTES: &str = r#"{"o":{"a":"}"}, "a":3, "b":-1.5, "s":"x\ny", "t":[1,"x",[null]], "y":true}"#;

fn matches(text: &str, attributes: &str) -> bool {
    Expression::parse(text.as_bytes()).unwrap().matches(attributes.as_bytes(), &|_| true)
}

/// A random expression with only the necessary parentheses, its value, and its operator's precedence.
fn expression(random: &mut Random, depth: usize) -> (String, f64, u8) {
    type Apply = fn(f64, f64) -> f64;
    const OPERATORS: [(&str, u8, Apply); 8] = [
        ("or", 0, |a, b| (a != 0.0 || b != 0.0).into()),
        ("&&", 1, |a, b| (a != 0.0 && b != 0.0).into()),
        ("<=", 2, |a, b| (a <= b).into()),
        ("!=", 2, |a, b| (a != b).into()),
        ("-", 3, |a, b| a - b),
        ("+", 3, |a, b| a + b),
        ("*", 4, |a, b| a * b),
        ("/", 4, |a, b| a / b),
    ];
    if depth == 0 || random.below(4) == 0 {
        let leaves = [(".a", 3.0), (".b", -1.5), (".y", 1.0), ("-2", -2.0), ("0", 0.0), ("!.a", 0.0)];
        let (text, value) = leaves[random.below(leaves.len())];
        return (text.to_owned(), value, u8::MAX);
    }
    let (spelling, precedence, apply) = OPERATORS[random.below(OPERATORS.len())];
    let [(left, a), (right, b)] = [precedence, precedence + 1].map(|needed| {
        let (text, value, actual) = expression(random, depth - 1);
        (if actual < needed { format!("({text})") } else { text }, value)
    });
    (format!("{left} {spelling} {right}"), apply(a, b), precedence)
}

#[test]
fn random_expressions_match_a_naive_evaluator() {
    let mut random = Random::new(1);
    for _ in 0..3_000 {
        let (text, value, _) = expression(&mut random, 4);
        assert_eq!(matches(&text, ATTRIBUTES), value != 0.0, "{text}");
        assert!(!value.is_finite() || matches(&format!("({text}) == {value}"), ATTRIBUTES), "{text}");
    }
}

#[test]
fn mutated_expressions_and_attributes_never_panic() {
    const ALPHABET: &[u8] = b"\"'\\[]{}(),.:-+*!=<& 01eEnt\0\xff";
    let mutate = |random: &mut Random, text: &str| {
        let mut bytes = text.as_bytes().to_vec();
        for _ in 0..random.below(4) {
            let start = random.below(bytes.len() + 1);
            let end = bytes.len().min(start + [0, 1, 1, 100][random.below(4)]);
            bytes.splice(start..end, [ALPHABET[random.below(ALPHABET.len())]]);
        }
        bytes
    };
    let (mut random, mut outcomes) = (Random::new(1), [0; 3]);
    for _ in 0..50_000 {
        let text =
            mutate(&mut random, r#"not (.a ** 2 < -1e1) and "x" in .t && .s in ['a\'', 2] or .y != null"#);
        match Expression::parse(&text) {
            Ok(filter) => {
                outcomes[usize::from(filter.matches(&mutate(&mut random, ATTRIBUTES), &|_| true))] += 1
            }
            Err(error) => {
                assert!(matches!(error, ExpressionError::Syntax { near } if near.len() <= text.len()));
                outcomes[2] += 1;
            }
        }
    }
    assert!(outcomes.iter().all(|&count| count > 2_000), "{outcomes:?}");
}

#[test]
fn deep_nesting_needs_no_stack() {
    let (open, close) = ("[".repeat(100_000), "]".repeat(100_000));
    assert!(matches(&format!("{}1{}", "(1+".repeat(100_000), ")".repeat(100_000)), "{}"));
    assert!(matches(".b", &format!(r#"{{"a":{open}{close},"b":1}}"#)));
    assert!(!matches(".a", &format!(r#"{{"a":{open}{close}}}"#)));
}

#[test]
fn overlong_expression_is_rejected() {
    let text = vec![b'('; (1 << 20) + 1];
    assert_eq!(Expression::parse(&text).unwrap_err(), ExpressionError::TooLong { limit_bytes: 1 << 20 });
}
