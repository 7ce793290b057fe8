//! Validates untrusted fields, and groups them into the header and the elements.

use std::mem::take;

use super::{Field, HAS_ATTRIBUTES, HAS_PROJECTION, Malformed};
use crate::set::{DIMENSIONS_MAX, LEVEL_MAX, M_DEFAULT, M_MAX, M_MIN, Projection, Quantization, SetParams};

pub(super) const UNEXPECTED_FIELD: Malformed = "unexpected field in a vector set";
const INVALID_HEADER: Malformed = "a vector set has invalid parameters";
const INVALID_NODE: Malformed = "an element of a vector set has invalid links";
/// More integers than an element with the highest `M` and level has.
const NODE_INTEGERS_MAX: u64 = (4 * M_MAX as u64 + 4) * (LEVEL_MAX as u64 + 1);

#[derive(Debug)]
pub(super) struct Header {
    pub params: SetParams,
    pub projection: Option<Projection>,
    pub element_count: u64,
    pub has_attributes: bool,
}

/// Collects the fields of the header.
#[derive(Debug, Default)]
pub(super) struct HeaderParser {
    integers: Vec<u64>,
}

impl HeaderParser {
    /// Consume a field. Returns the header after its last field.
    pub(super) fn push(&mut self, field: Field<'_>) -> Result<Option<Header>, Malformed> {
        match (field, &self.integers[..]) {
            (Field::String(matrix), &[.., input_dimensions]) if self.integers.len() == 5 => {
                let mut header = self.header()?;
                let output_dimensions = header.params.dimensions;
                if matrix.len() / 4 / output_dimensions != parse_dimensions(input_dimensions)?
                    || matrix.len() % (4 * output_dimensions) != 0
                {
                    return Err("the projection of a vector set has the wrong size");
                }
                header.projection = Some(Projection::from_rows(matrix, output_dimensions));
                Ok(Some(header))
            }
            (Field::Integer(integer), _) if self.integers.len() < 5 => {
                self.integers.push(integer);
                let is_complete = self.integers.len() == 4 && integer & HAS_PROJECTION == 0;
                is_complete.then(|| self.header()).transpose()
            }
            _ => Err(UNEXPECTED_FIELD),
        }
    }

    fn header(&self) -> Result<Header, Malformed> {
        let [dimensions, element_count, config, flags, ..] = self.integers[..] else {
            return Err(UNEXPECTED_FIELD);
        };
        let quantization = *Quantization::ALL.get(usize::from(config as u8)).ok_or(INVALID_HEADER)?;
        let m = if config >> 8 == 0 { M_DEFAULT as u64 } else { config >> 8 };
        if !(M_MIN as u64..=M_MAX as u64).contains(&m)
            || !(1..=u64::from(u32::MAX)).contains(&element_count)
            || flags > HAS_PROJECTION | HAS_ATTRIBUTES
        {
            return Err(INVALID_HEADER);
        }
        let params = SetParams { dimensions: parse_dimensions(dimensions)?, quantization, m: m as usize };
        Ok(Header { params, projection: None, element_count, has_attributes: flags & HAS_ATTRIBUTES != 0 })
    }
}

fn parse_dimensions(integer: u64) -> Result<usize, Malformed> {
    if (1..=DIMENSIONS_MAX as u64).contains(&integer) { Ok(integer as usize) } else { Err(INVALID_HEADER) }
}

/// One element of a dump.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub name: Vec<u8>,
    pub attributes: Box<[u8]>,
    pub vector: Vec<u8>,
    pub norm: f32,
    pub range: f32,
    pub id: u64,
    /// The linked IDs in each layer, from the bottom layer up. There is at least one layer.
    pub links: Vec<Vec<u64>>,
}

/// Collects the fields of one element after another.
#[derive(Debug)]
pub(super) struct RecordParser {
    params: SetParams,
    has_attributes: bool,
    next: Expected,
    record: Record,
    integers: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Name,
    Attributes,
    Vector,
    IntegerCount,
    Integers { remaining: u64 },
}

impl RecordParser {
    pub(super) fn new(params: SetParams, has_attributes: bool) -> Self {
        Self { params, has_attributes, next: Expected::Name, record: Record::default(), integers: Vec::new() }
    }

    pub(super) fn is_between_records(&self) -> bool {
        self.next == Expected::Name
    }

    /// Consume a field. Returns an element after its last field.
    pub(super) fn push(&mut self, field: Field<'_>) -> Result<Option<Record>, Malformed> {
        self.next = match (self.next, field) {
            (Expected::Name, Field::String(name)) => {
                self.record.name = name.to_vec();
                if self.has_attributes { Expected::Attributes } else { Expected::Vector }
            }
            (Expected::Attributes, Field::String(attributes)) => {
                self.record.attributes = attributes.into();
                Expected::Vector
            }
            (Expected::Vector, Field::String(vector)) => {
                if vector.len() != self.params.quantization.size_bytes(self.params.dimensions) {
                    return Err("an element of a vector set has the wrong size");
                }
                self.record.vector = vector.to_vec();
                Expected::IntegerCount
            }
            (Expected::IntegerCount, Field::Integer(remaining @ 1..=NODE_INTEGERS_MAX)) => {
                self.integers.clear();
                Expected::Integers { remaining }
            }
            (Expected::Integers { remaining }, Field::Integer(integer)) => {
                self.integers.push(integer);
                if remaining == 1 {
                    self.next = Expected::Name;
                    return parse_node(take(&mut self.record), &self.integers).map(Some).ok_or(INVALID_NODE);
                }
                Expected::Integers { remaining: remaining - 1 }
            }
            _ => return Err(UNEXPECTED_FIELD),
        };
        Ok(None)
    }
}

/// Complete `record` from its integers. Returns `None` if they are invalid.
fn parse_node(mut record: Record, integers: &[u64]) -> Option<Record> {
    let [id, version_and_level, layers @ .., floats] = integers else { return None };
    let (version, level) = (version_and_level >> 24, version_and_level & 0xff_ffff);
    if version > 1 || level > LEVEL_MAX as u64 {
        return None;
    }
    let mut rest = layers;
    for _ in 0..=level {
        let [count, _capacity, tail @ ..] = rest else { return None };
        let (links, tail) = tail.split_at_checked(usize::try_from(*count).ok()?)?;
        record.links.push(links.to_vec());
        rest = if version == 1 { tail.get(1..)? } else { tail };
    }
    record.id = *id;
    (record.range, record.norm) = (f32::from_bits((floats >> 32) as u32), f32::from_bits(*floats as u32));
    rest.is_empty().then_some(record)
}
