//! Transfers a set in chunks, for slot migration and for AOF rewrites without an RDB preamble.
//!
//! A chunk holds the fields of complete elements, and the first chunk starts with the header. Each field starts
//! with a LEB128 number: an integer times two, or a string's length times two plus one.

use std::collections::BTreeSet;

use super::load::DUPLICATE_ELEMENT;
use super::parse::{HeaderParser, RecordParser, UNEXPECTED_FIELD};
use super::{Field, Malformed};
use crate::set::VectorSet;

const CHUNK_BYTES: usize = 32 << 10;
const TRUNCATED: Malformed = "a chunk of a vector set is truncated";
/// A number has at most 65 bits.
const NUMBER_BYTES_MAX: usize = 10;

impl VectorSet {
    /// The chunk that starts at the element `start`, and the start of the next chunk if there is one.
    pub fn save_chunk(&self, start: u32) -> (Vec<u8>, Option<u32>) {
        let (mut chunk, mut position) = (Vec::new(), start);
        if start == 0 {
            self.save_header(true, &mut |field| write_field(&mut chunk, field));
            for cursor in 1..self.first_element_cursor() {
                self.save_step(cursor, &mut |field| write_field(&mut chunk, field));
            }
        }
        while (position as usize) < self.len() {
            if position > start && chunk.len() >= CHUNK_BYTES {
                return (chunk, Some(position));
            }
            self.save_element(position, true, &mut |field| write_field(&mut chunk, field));
            position += 1;
        }
        (chunk, None)
    }

    /// Create a set from its first chunk.
    ///
    /// # Errors
    /// Fails if the chunk is invalid.
    pub fn from_first_chunk(mut chunk: &[u8]) -> Result<Self, Malformed> {
        let mut parser = HeaderParser::default();
        loop {
            if let Some(header) = parser.push(read_field(&mut chunk)?)? {
                let mut set = Self::new(header.params, header.projection);
                return set.load_chunk(chunk).map(|()| set);
            }
        }
    }

    /// Append the elements of the chunk that starts at the current length.
    ///
    /// # Errors
    /// Fails, without any change, if the chunk is invalid.
    pub fn load_chunk(&mut self, mut chunk: &[u8]) -> Result<(), Malformed> {
        let (mut parser, mut records) = (RecordParser::new(self.params, true), Vec::new());
        let start_bytes = chunk.len();
        while !chunk.is_empty() {
            records.extend(parser.push(read_field(&mut chunk)?)?);
            // Only the last element may cross the size limit. That bounds the work and the memory.
            if parser.is_between_records() && start_bytes - chunk.len() >= CHUNK_BYTES && !chunk.is_empty() {
                return Err(UNEXPECTED_FIELD);
            }
        }
        if records.is_empty() || !parser.is_between_records() {
            return Err(TRUNCATED);
        }
        let mut names = BTreeSet::new();
        if !records.iter().all(|record| self.position(&record.name).is_none() && names.insert(&record.name)) {
            return Err(DUPLICATE_ELEMENT);
        }
        for record in records {
            self.push_record(record, |id| u32::try_from(id.checked_sub(1)?).ok());
        }
        Ok(())
    }
}

fn write_field(out: &mut Vec<u8>, field: Field<'_>) {
    match field {
        Field::Integer(integer) => write_number(out, u128::from(integer) << 1),
        Field::StringStart(length) => write_number(out, (length as u128) << 1 | 1),
        Field::StringPart(bytes) => out.extend(bytes),
        Field::String(bytes) => {
            write_field(out, Field::StringStart(bytes.len()));
            out.extend(bytes);
        }
    }
}

fn write_number(out: &mut Vec<u8>, mut number: u128) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn read_field<'a>(input: &mut &'a [u8]) -> Result<Field<'a>, Malformed> {
    let last = input.iter().take(NUMBER_BYTES_MAX).position(|byte| byte & 0x80 == 0).ok_or(TRUNCATED)?;
    let digits = input.split_off(..=last).ok_or(TRUNCATED)?;
    let number = digits.iter().rfold(0, |number, digit| number << 7 | u128::from(digit & 0x7f));
    let integer = u64::try_from(number >> 1).map_err(|_| UNEXPECTED_FIELD)?;
    if number & 1 == 0 {
        return Ok(Field::Integer(integer));
    }
    let length = usize::try_from(integer).map_err(|_| TRUNCATED)?;
    input.split_off(..length).map(Field::String).ok_or(TRUNCATED)
}
