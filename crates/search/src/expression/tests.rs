use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed};

use super::Expression;
use crate::pipeline::value::{format_number, format_significant};
use crate::pipeline::{Meter, Value};
use crate::{Budget, Error, Result};

fn evaluate(text: &str) -> Result<Value> {
    let names: [&[u8]; 4] = [b"n", b"s", b"gone", b"a-b"];
    let row =
        [Value::number(7.0), Value::Text(b"Hello".to_vec()), Value::Missing, Value::Text(b"15".to_vec())];
    let mut resolve =
        |name: &[u8]| names.iter().position(|known| *known == name).ok_or(Error::invalid("unknown"));
    let expression = Expression::parse(text.as_bytes(), &mut resolve)?;
    Ok(expression.evaluate(&row, &mut Meter::new(&mut Budget::unlimited()))?.into_owned())
}

#[track_caller]
fn check(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let value = evaluate(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        let parts: Vec<_> = value.elements().iter().map(|element| element.as_text().unwrap()).collect();
        let actual = if value.is_absent() { b"null".to_vec() } else { parts.join(&b'|') };
        assert_eq!(String::from_utf8(actual).unwrap(), *expected, "{text}");
    }
}

#[test]
fn operators_have_the_usual_precedence() {
    check(&[
        ("1 + 2 * 3 ^ 2", "19"),
        ("10-2-3", "5"),
        ("2^3^2", "512"),
        ("2 ^ -1 + 1.5e-1", "0.65"),
        ("@n % 4", "3"),
        ("1/0", "inf"),
        ("-inf < 0/1", "1"),
        ("0/0", "nan"),
        ("1 || 0 && 0", "1"),
        ("!(@n >= 7) || @s != 'Hello'", "0"),
    ]);
}

#[test]
fn missing_property_is_an_error_unless_exists_guards_it() {
    check(&[
        ("exists(@gone) && @gone > 1", "0"),
        ("!exists(@gone) || @gone > 1", "1"),
        ("case(exists(@gone), @gone, 'no')", "no"),
    ]);
    for text in ["@gone", "@gone + 1", "@gone != 1", "!@gone", "0 || @gone", "upper(@gone)", "exists(-@gone)"]
    {
        assert!(evaluate(text).unwrap_err().to_string().ends_with("EXISTS if applicable for gone"), "{text}");
    }
}

#[test]
fn comparisons_convert_strings_to_numbers_and_order_null_first() {
    check(&[
        (r"@a\-b + 1", "16"),
        (r"@a\-b > 9", "1"),
        (r"@a\-b > '9'", "0"),
        ("NULL < -1 && @s > NULL && NULL == NULL && NULL != 0", "1"),
    ]);
}

#[test]
fn operands_of_the_wrong_type_are_errors_where_they_are_in_redis() {
    check(&[
        ("sqrt(@s)", "nan"),
        ("sqrt(NULL)", "nan"),
        ("upper(@n)", "null"),
        ("day(@s)", "null"),
        ("@s == 1", "0"),
        ("0/0 < 1", "0"),
    ]);
    for text in ["@s * 2", "NULL + 1", "-@s", "@s < 1", "1 >= @s", "to_number(@s)", "split(@s) + 1"] {
        assert!(evaluate(text).unwrap_err().to_string().starts_with("Could not convert"), "{text}");
    }
    for text in [
        "strlen(@n)",
        "strlen(NULL)",
        "substr(@n, 0, 1)",
        "substr(@s, '0', 1)",
        "contains(@s, 1)",
        "startswith(1, @s)",
        "split(@n)",
        "format(@n)",
        "timefmt(0, 1)",
        "parsetime(@n)",
    ] {
        assert!(evaluate(text).unwrap_err().to_string().starts_with("Invalid type"), "{text}");
    }
}

#[test]
fn functions_compute_their_documented_results() {
    check(&[
        ("abs(-2) + ceil(0.1) + floor(1.9) + log2(8) + log(exp(1)) + SQRT(4)", "10"),
        (r#"upper('it\'s é')"#, "IT'S É"),
        ("lower(@s)", "hello"),
        ("startswith(@s, 'He') + contains(@s, 'l') + contains(@s, '') + strlen(@s)", "14"),
        ("substr(@s, 1, 3)", "ell"),
        ("substr(@s, -2, -1)", "l"),
        ("substr('notes.txt', 0, -4)", "notes"),
        ("substr(@s, 1e30, -1e30)", ""),
        ("format('%s: %s%% %s', @s, @n, NULL)", "Hello: 7% (null)"),
        ("split('a, b,,c ')", "a|b|c"),
        ("split('_a;b_-c', ';-', '_')", "a|b|c"),
        ("to_number('1e3') + strlen(to_str(0.5))", "1003"),
        ("geodistance('13.361389,38.115556', 15.087269, 37.502669)", "166274.26"),
        ("geodistance(1, 2, 3)", "null"),
    ]);
}

#[test]
fn time_functions_use_utc() {
    check(&[
        ("timefmt(1709210096)", "2024-02-29T12:34:56Z"),
        ("timefmt(-1, '%a %e %b %Y')", "Wed 31 Dec 1969"),
        ("timefmt(0, '%Q')", "null"),
        ("timefmt(1e300)", "null"),
        ("parsetime('2024-02-29T12:34:56Z')", "1709210096"),
        ("parsetime('2024-02', '%Y-%m')", "1706745600"),
        ("parsetime('1970-01-01 02 +0100', '%F %H %z')", "3600"),
        ("parsetime('2023-02-29', '%F')", "null"),
        ("format('%s %s', minute(1709210096), hour(1709210096))", "1709210040 1709208000"),
        ("format('%s %s', day(1709210096), month(1709210096))", "1709164800 1706745600"),
        (
            "format('%s %s %s', dayofweek(1709210096), dayofmonth(1709210096), dayofyear(1709210096))",
            "4 29 59",
        ),
        ("year(1709210096) * 100 + monthofyear(1709210096)", "202401"),
    ]);
}

#[test]
fn numbers_are_formatted_like_printf() {
    for (number, expected) in [
        (-0.0, "0"),
        (6373878785249699840.0, "6373878785249699840"),
        (1e19, "1e+19"),
        (0.1 + 0.2, "0.3"),
        (-1234.5, "-1234.5"),
        (99.9999999999999, "100"),
        (1234567890123.5, "1.23456789012e+12"),
        (0.0001234, "0.0001234"),
        (1.1920928955078125e-7, "1.19209289551e-07"),
        (f64::NEG_INFINITY, "-inf"),
    ] {
        assert_eq!(format_number(number), expected);
    }
    assert_eq!(format_significant(0.1, 17), "0.10000000000000001");
    assert_eq!(format_significant(0.0, 17), "0");
}

#[test]
fn invalid_expressions_name_their_fault() {
    let (parentheses, signs, powers) = ("(".repeat(100_000), "-".repeat(100_000), "2^".repeat(100_000));
    for (text, expected) in [
        ("", "expected a value"),
        ("1 2", "offset 2"),
        ("(1", "expected `)`"),
        ("'open", "closing quote"),
        ("price", "start a property with @"),
        ("abs(1, 2)", "Wrong number of arguments"),
        ("matched_terms()", "unsupported function"),
        ("format('%s')", "fewer arguments"),
        (&format!("split('{}')", "a,".repeat(65_537)), "at most 65536 elements"),
        (&parentheses, "nested at most"),
        (&signs, "nested at most"),
        (&powers, "nested at most"),
    ] {
        assert!(evaluate(text).unwrap_err().to_string().contains(expected), "{text:.40}");
    }
}

#[test]
fn long_chain_of_operators_needs_no_deep_stack() {
    check(&[(&format!("{}@n == 7", "(@s == 'x' && @n < 1) || ".repeat(5_000)), "1")]);
}

/// Generates an arithmetic expression with its value.
fn arithmetic() -> impl Strategy<Value = (String, f64)> {
    (0..20u8).prop_map(|number| (number.to_string(), f64::from(number))).prop_recursive(5, 24, 3, |inner| {
        (inner.clone(), inner.clone(), inner, 0..4).prop_map(|((a, x), (b, y), (c, z), shape)| match shape {
            0 => (format!("({a} - {b} * {c})"), x - y * z),
            1 => (format!("({a}-{b}+{c})"), x - y + z),
            2 => (format!("({a} * -{b} + abs({c}))"), x * -y + z.abs()),
            _ => (format!("({a} + 1 > {b} && {c})"), f64::from(x + 1.0 > y && z != 0.0)),
        })
    })
}

/// Generates calls with any number of extreme arguments.
fn calls() -> impl Strategy<Value = String> {
    let words = |text: &'static str| select(text.split(' ').collect::<Vec<_>>());
    let leaves = words("@n @s @gone 0 -1 1e18 -8e12 inf 0/0 '' '%s' '%' '%Y%+%#z%:::z' '1,2' 'é' NULL");
    leaves.prop_map(str::to_owned).prop_recursive(2, 8, 3, move |inner| {
        let names = words(
            "case format split substr contains upper timefmt parsetime month dayofyear geodistance log",
        );
        (names, vec(inner, 1..4)).prop_map(|(name, args)| format!("{name}({})", args.join(",")))
    })
}

proptest! {
    #![proptest_config(Config { cases: 1_500, rng_seed: RngSeed::Fixed(39), failure_persistence: None, ..Config::default() })]

    #[test]
    fn arithmetic_matches_direct_computation((text, expected) in arithmetic()) {
        prop_assert_eq!(evaluate(&text).unwrap(), Value::number(expected));
    }

    #[test]
    fn contains_counts_every_position(text in "[ab]{0,16}", part in "[ab]{0,4}") {
        let expected = (0..=text.len()).filter(|&at| text[at..].starts_with(&part)).count();
        prop_assert_eq!(evaluate(&format!("contains('{text}', '{part}')")).unwrap(), Value::count(expected));
    }

    #[test]
    fn formatted_number_keeps_its_digits(number in proptest::num::f64::NORMAL) {
        prop_assert_eq!(format_significant(number, 17).parse::<f64>().unwrap(), number);
    }

    #[test]
    fn arbitrary_text_gives_a_value_or_a_one_line_error(
        call in calls(),
        tokens in vec(select(&["(", ")", "@", "@n", "'", "\\", "1", ".", "e", "-", "^", "!", "=", "&&", ",", "abs", "\n", "é"][..]), 0..10),
    ) {
        for text in [call, tokens.concat()] {
            prop_assert!(evaluate(&text).err().is_none_or(|error| !error.to_string().contains('\n')));
        }
    }
}
