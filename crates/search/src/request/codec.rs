//! The binary form of rows, in which they travel between shards and wait in cursors.

use crate::pipeline::value::{ALLOCATION_BYTES, JsonMatches};
use crate::pipeline::{Meter, Row, Value};
use crate::{Error, Result};

const MISSING: u8 = 0;
const NULL: u8 = 1;
const NUMBER: u8 = 2;
const TEXT: u8 = 3;
const LIST: u8 = 4;
const JSON: u8 = 5;

pub(crate) fn write_row(out: &mut Vec<u8>, row: &Row) {
    write_bytes(out, &row.key);
    out.extend(row.score.to_le_bytes());
    out.extend(row.rank.to_le_bytes());
    write_values(out, &row.values);
    write_count(out, row.named.len());
    for (name, value) in &row.named {
        write_bytes(out, name);
        write_value(out, value);
    }
}

/// Writes a number in LEB128.
pub(crate) fn write_count(out: &mut Vec<u8>, mut count: usize) {
    while count >= 0x80 {
        out.push(count as u8 | 0x80);
        count >>= 7;
    }
    out.push(count as u8);
}

pub(super) fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    write_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

fn write_values(out: &mut Vec<u8>, values: &[Value]) {
    write_count(out, values.len());
    values.iter().for_each(|value| write_value(out, value));
}

fn write_value(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Missing => out.push(MISSING),
        Value::Null => out.push(NULL),
        Value::Number(number) => {
            out.push(NUMBER);
            out.extend(number.to_le_bytes());
        }
        Value::Text(text) => {
            out.push(TEXT);
            write_bytes(out, text);
        }
        Value::List(elements) => {
            out.push(LIST);
            write_values(out, elements);
        }
        Value::Json(matches) => {
            out.push(JSON);
            write_value(out, &matches.first);
            write_bytes(out, &matches.array);
        }
    }
}

pub(crate) fn malformed() -> Error {
    Error::invalid("A shard sent a malformed search result: check that all nodes run the same version")
}

/// Reads untrusted bytes. The meter bounds the memory of the decoded rows.
pub(crate) struct Reader<'a, 'b> {
    pub rest: &'a [u8],
    pub meter: Meter<'b>,
}

impl Reader<'_, '_> {
    pub(crate) fn row(&mut self) -> Result<Row> {
        self.meter.allocate(size_of::<Row>())?;
        Ok(Row {
            key: self.bytes()?,
            score: self.float()?,
            rank: self.float()?,
            values: self.list(Self::value)?,
            named: self.list(|reader| Ok((reader.bytes()?, reader.value()?)))?,
        })
    }

    pub(crate) fn count(&mut self) -> Result<usize> {
        let mut count = 0;
        for shift in (0..usize::BITS).step_by(7) {
            let [byte] = self.array()?;
            count |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(count);
            }
        }
        Err(malformed())
    }

    fn value(&mut self) -> Result<Value> {
        if self.eat(LIST) {
            self.list(Self::scalar).map(Value::List)
        } else if self.eat(JSON) {
            self.meter.allocate(size_of::<JsonMatches>())?;
            Ok(Value::Json(Box::new(JsonMatches { first: self.scalar()?, array: self.bytes()? })))
        } else {
            self.scalar()
        }
    }

    fn scalar(&mut self) -> Result<Value> {
        match self.array()? {
            [MISSING] => Ok(Value::Missing),
            [NULL] => Ok(Value::Null),
            [NUMBER] => self.float().map(Value::number),
            [TEXT] => self.bytes().map(Value::Text),
            _ => Err(malformed()),
        }
    }

    fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let count = self.count()?;
        if count > self.rest.len() {
            return Err(malformed());
        }
        self.meter.allocate(count.saturating_mul(size_of::<T>()))?;
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(read(self)?);
        }
        Ok(items)
    }

    pub(super) fn bytes(&mut self) -> Result<Vec<u8>> {
        let length = self.count()?;
        let bytes = self.rest.split_off(..length).ok_or_else(malformed)?;
        self.meter.allocate(length + ALLOCATION_BYTES)?;
        Ok(bytes.to_vec())
    }

    pub(crate) fn float(&mut self) -> Result<f64> {
        self.array().map(f64::from_le_bytes)
    }

    fn eat(&mut self, tag: u8) -> bool {
        self.rest.strip_prefix(&[tag]).map(|rest| self.rest = rest).is_some()
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (array, rest) = self.rest.split_first_chunk().ok_or_else(malformed)?;
        self.rest = rest;
        Ok(*array)
    }
}
