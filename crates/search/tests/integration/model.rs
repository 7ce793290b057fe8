//! Random documents and queries, and a naive test of whether a query matches a document.

use std::fmt;

use crate::random::Random;
use crate::support::{Fixture, blob, pick, some};

/// Words with their English stems.
const WORDS: [(&str, &str); 9] = [
    ("run", "run"),
    ("runs", "run"),
    ("running", "run"),
    ("rung", "rung"),
    ("cache", "cach"),
    ("cached", "cach"),
    ("node", "node"),
    ("nodes", "node"),
    ("über", "über"),
];
const TAGS: [&str; 5] = ["red", "reed", "dark red", "a-b", "blue"];
const NUMBERS: [f64; 8] = [-1e300, -2.5, -0.0, 0.0, 1e-300, 1.0, 7.0, 1e18];
const TEXT_FIELDS: [&str; 2] = ["title", "body"];

#[derive(Clone, Debug)]
pub(crate) struct Model {
    /// The title, which is stemmed, and the body, which is not.
    texts: [Vec<&'static str>; 2],
    tags: Vec<&'static str>,
    numbers: Vec<f64>,
    points: Vec<(f64, f64)>,
    vectors: Vec<[f32; 2]>,
}

impl Model {
    pub(crate) fn schema(is_json: bool) -> String {
        let fields = [
            ("title", "TEXT"),
            ("body", "TEXT NOSTEM"),
            ("tag", "TAG INDEXMISSING"),
            ("n", "NUMERIC SORTABLE"),
            ("g", "GEO"),
            ("v", "VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"),
        ];
        let field = |(name, kind)| {
            if is_json { format!("$.{name}[*] AS {name} {kind}") } else { format!("{name} {kind}") }
        };
        format!("ON {} SCHEMA {}", if is_json { "JSON" } else { "HASH" }, fields.map(field).join(" "))
    }

    /// Only JSON documents have several numbers, points and vectors.
    pub(crate) fn random(random: &mut Random, is_json: bool) -> Self {
        let count_max = if is_json { 3 } else { 1 };
        Self {
            texts: [(); 2].map(|()| some(random, 5, word)),
            tags: some(random, 3, |random| pick(random, &TAGS)),
            numbers: some(random, count_max, |random| pick(random, &NUMBERS)),
            points: some(random, count_max, point),
            vectors: some(random, count_max, vector),
        }
    }

    pub(crate) fn store(&self, fixture: &mut Fixture, key: &str, is_json: bool) {
        let [title, body] = self.texts.each_ref().map(|words| words.join(", the ").to_uppercase());
        let points: Vec<_> = self.points.iter().map(|(x, y)| format!("{x},{y}")).collect();
        let Self { tags, numbers, vectors, .. } = self;
        if is_json {
            let others = format!(r#""tag":{tags:?},"n":{numbers:?},"g":{points:?},"v":{vectors:?}"#);
            return fixture.set_json(key, &format!(r#"{{"title":["{title}"],"body":["{body}"],{others}}}"#));
        }
        let mut fields = vec![("title", title.into_bytes()), ("body", body.into_bytes())];
        fields.extend((!tags.is_empty()).then(|| ("tag", tags.join(" , ").into())));
        fields.extend(numbers.iter().map(|number| ("n", format!("{number:?}").into())));
        fields.extend(points.into_iter().map(|point| ("g", point.into())));
        fields.extend(vectors.iter().map(|vector| ("v", blob(vector))));
        fixture.set_hash(key, &fields);
    }

    pub(crate) fn tags(&self) -> &[&'static str] {
        &self.tags
    }

    pub(crate) fn first_number(&self) -> Option<f64> {
        self.numbers.first().copied()
    }

    /// The squared distance from `to` to the nearest vector.
    pub(crate) fn distance(&self, to: [f32; 2]) -> Option<f64> {
        self.vectors
            .iter()
            .map(|[x, y]| f64::from((x - to[0]).powi(2) + (y - to[1]).powi(2)))
            .reduce(f64::min)
    }
}

#[derive(Debug)]
pub(crate) enum Query {
    /// The position of a TEXT field, or `None` for both.
    Text(Option<usize>, Text),
    Tags(Vec<&'static str>),
    TagPrefix(&'static str),
    MissingTag,
    /// Each bound has a flag that makes it exclusive.
    Numeric([(f64, bool); 2]),
    Geo((f64, f64), f64),
    VectorRange(f64),
    And(Vec<Query>),
    Or(Vec<Query>),
    Not(Box<Query>),
    Optional(Box<Query>),
}

#[derive(Debug)]
pub(crate) enum Text {
    Word(&'static str),
    Prefix(&'static str),
    Suffix(&'static str),
    Infix(&'static str),
    Phrase(Vec<&'static str>),
    Near { words: [&'static str; 2], slop: usize, in_order: bool },
}

impl Query {
    pub(crate) fn random(random: &mut Random, depth: usize) -> Self {
        let children =
            |random: &mut Random| (0..2 + random.below(2)).map(|_| Self::random(random, depth - 1)).collect();
        match random.below(if depth == 0 { 10 } else { 22 }) {
            0..4 => Self::Text(pick(random, &[None, Some(0), Some(1)]), Text::random(random)),
            4 => Self::Tags((0..=random.below(2)).map(|_| pick(random, &TAGS)).collect()),
            5 if random.below(2) == 0 => Self::MissingTag,
            5 => Self::TagPrefix(pick(random, &["re", "ree", "dark", "x"])),
            6 | 7 => Self::Numeric([(); 2].map(|()| (pick(random, &NUMBERS), random.below(2) == 0))),
            8 => Self::Geo(point(random), pick(random, &[0.001, 101.3, 703.7, 4_001.9, 15_003.1])),
            9 => Self::VectorRange(random.below(200) as f64),
            10..16 => Self::And(children(random)),
            16..19 => Self::Or(children(random)),
            19 | 20 => Self::Not(Box::new(Self::random(random, depth - 1))),
            _ => Self::Optional(Box::new(Self::random(random, depth - 1))),
        }
    }

    /// `origin` is the value of the parameter `$vector`.
    pub(crate) fn matches(&self, model: &Model, origin: [f32; 2]) -> bool {
        match self {
            Self::Text(field, text) => (0..2)
                .filter(|&position| field.is_none_or(|field| field == position))
                .any(|position| text.matches(&model.texts[position], position == 0)),
            Self::Tags(tags) => model.tags.iter().any(|tag| tags.contains(tag)),
            Self::TagPrefix(prefix) => model.tags.iter().any(|tag| tag.starts_with(prefix)),
            Self::MissingTag => model.tags.is_empty(),
            Self::Numeric([(min, excludes_min), (max, excludes_max)]) => (model.numbers.iter())
                .any(|n| (n > min || n == min && !excludes_min) && (n < max || n == max && !excludes_max)),
            Self::Geo(center, radius_km) => {
                model.points.iter().any(|&point| km_between(*center, point) <= *radius_km)
            }
            Self::VectorRange(radius) => model.distance(origin).is_some_and(|distance| distance <= *radius),
            Self::And(children) => children.iter().all(|child| child.matches(model, origin)),
            Self::Or(children) => children.iter().any(|child| child.matches(model, origin)),
            Self::Not(child) => !child.matches(model, origin),
            Self::Optional(_) => true,
        }
    }
}

impl Text {
    fn random(random: &mut Random) -> Self {
        match random.below(8) {
            0..3 => Self::Word(word(random)),
            3 => Self::Prefix(pick(random, &["ru", "runn", "cached", "ü", "zz"])),
            4 => Self::Suffix(pick(random, &["ng", "es", "ch"])),
            5 => Self::Infix(pick(random, &["un", "ode", "hed"])),
            6 => Self::Phrase((0..=random.below(3)).map(|_| word(random)).collect()),
            _ => {
                let words = [WORDS[random.below(4)].0, WORDS[4 + random.below(5)].0];
                Self::Near { words, slop: random.below(3), in_order: random.below(2) == 0 }
            }
        }
    }

    fn matches(&self, text: &[&str], is_stemmed: bool) -> bool {
        let stem = |word| WORDS.iter().find(|(other, _)| *other == word).unwrap().1;
        let positions = |word| {
            (0..text.len()).filter(move |&at| text[at] == word || is_stemmed && stem(text[at]) == stem(word))
        };
        match *self {
            Self::Word(word) => positions(word).next().is_some(),
            Self::Prefix(part) => text.iter().any(|word| word.starts_with(part)),
            Self::Suffix(part) => text.iter().any(|word| word.ends_with(part)),
            Self::Infix(part) => text.iter().any(|word| word.contains(part)),
            Self::Phrase(ref words) => text.windows(words.len()).any(|window| window == words),
            Self::Near { words: [first, second], slop, in_order } => positions(first).any(|left| {
                positions(second).any(|right| left.abs_diff(right) <= slop + 1 && (left < right || !in_order))
            }),
        }
    }
}

/// The query in the syntax that all dialects share.
impl fmt::Display for Query {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let join = |children: &[Self], with| {
            children.iter().map(|c| format!("({c})")).collect::<Vec<_>>().join(with)
        };
        match self {
            Self::Text(None, text) => text.fmt(out),
            Self::Text(Some(field), text) => write!(out, "@{}:({text})", TEXT_FIELDS[*field]),
            Self::Tags(tags) => {
                write!(out, "@tag:{{{}}}", tags.join("|").replace(' ', "\\ ").replace('-', "\\-"))
            }
            Self::TagPrefix(prefix) => write!(out, "@tag:{{{prefix}*}}"),
            Self::MissingTag => out.write_str("ismissing(@tag)"),
            Self::Numeric(bounds) => {
                let [min, max] =
                    bounds.map(|(n, is_open)| format!("{}{n:?}", if is_open { "(" } else { "" }));
                write!(out, "@n:[{min} {max}]")
            }
            Self::Geo((x, y), radius_km) => write!(out, "@g:[{x} {y} {radius_km} km]"),
            Self::VectorRange(radius) => write!(out, "@v:[VECTOR_RANGE {radius} $vector]"),
            Self::And(children) => out.write_str(&join(children, " ")),
            Self::Or(children) => out.write_str(&join(children, " | ")),
            Self::Not(child) => write!(out, "-({child})"),
            Self::Optional(child) => write!(out, "~({child})"),
        }
    }
}

impl fmt::Display for Text {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(word) => out.write_str(word),
            Self::Prefix(part) => write!(out, "{part}*"),
            Self::Suffix(part) => write!(out, "*{part}"),
            Self::Infix(part) => write!(out, "*{part}*"),
            Self::Phrase(words) => write!(out, "\"{}\"", words.join(" ")),
            Self::Near { words: [first, second], slop, in_order } => {
                write!(out, "({first} {second})=>{{$slop: {slop}; $inorder: {in_order}}}")
            }
        }
    }
}

/// Small integers, so that distances are exact.
pub(crate) fn vector(random: &mut Random) -> [f32; 2] {
    [(); 2].map(|()| random.below(30) as f32)
}

fn word(random: &mut Random) -> &'static str {
    pick(random, &WORDS).0
}

/// Points cluster around the antimeridian and towards the poles, where ranges wrap.
fn point(random: &mut Random) -> (f64, f64) {
    let x = pick(random, &[-180.0, 175.0, 0.0, 90.0]) + random.below(6) as f64;
    (x, pick(random, &[-85.0, -2.0, 48.0, 80.0]) + random.below(6) as f64)
}

/// Uses the chord between two unit vectors, which is independent of the haversine formula in the index.
fn km_between(from: (f64, f64), to: (f64, f64)) -> f64 {
    let [from, to] = [from, to].map(|(x, y)| {
        let (x, y) = (x.to_radians(), y.to_radians());
        [y.cos() * x.cos(), y.cos() * x.sin(), y.sin()]
    });
    let chord = from.iter().zip(to).map(|(from, to)| (from - to).powi(2)).sum::<f64>().sqrt();
    2.0 * 6_372.797_560_856 * (chord / 2.0).min(1.0).asin()
}
