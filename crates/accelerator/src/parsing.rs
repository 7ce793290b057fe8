//! Parses complete replies of the common types. Any other input is left to hiredis, which also reports the errors.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyFloat, PyInt, PyList, PyString};

use crate::{Object, Stop};

/// Bounds the recursion for nested replies.
const DEPTH_MAX: usize = 6;

/// Consumes one reply, or returns `None` and consumes nothing. With `decodes`, strings become `str`.
pub(crate) fn take_reply<'py>(
    py: Python<'py>,
    input: &mut &[u8],
    decodes: bool,
) -> PyResult<Option<Object<'py>>> {
    let mut parser = Parser { py, input, decodes };
    match parser.value(0) {
        Ok(reply) => {
            *input = parser.input;
            Ok(Some(reply))
        }
        Err(Stop::Unsupported) => Ok(None),
        Err(Stop::Raised(error)) => Err(error),
    }
}

struct Parser<'a, 'py> {
    py: Python<'py>,
    input: &'a [u8],
    decodes: bool,
}

impl<'a, 'py> Parser<'a, 'py> {
    fn value(&mut self, depth: usize) -> Result<Object<'py>, Stop> {
        let py = self.py;
        let end = self.input.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
        match self.take(end.ok_or(Stop::Unsupported)?)? {
            b"_" | b"$-1" | b"*-1" => Ok(py.None().into_bound(py)),
            [b'$', digits @ ..] => {
                let bytes = self.take(usize::try_from(natural(digits)?).map_err(|_| Stop::Unsupported)?)?;
                self.string(bytes)
            }
            [b'+', bytes @ ..] => self.string(bytes),
            [b':', b'-', digits @ ..] if digits != b"0" => Ok(PyInt::new(py, -natural(digits)?).into_any()),
            [b':', digits @ ..] => Ok(PyInt::new(py, natural(digits)?).into_any()),
            [b',', text @ ..] if text.len() < 32 => {
                let number = std::str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
                Ok(PyFloat::new(py, number.filter(|number| number.is_finite()).ok_or(Stop::Unsupported)?)
                    .into_any())
            }
            [b'*', digits @ ..] if depth < DEPTH_MAX => {
                let list = PyList::empty(py);
                for _ in 0..natural(digits)? {
                    list.append(self.value(depth + 1)?)?;
                }
                Ok(list.into_any())
            }
            [b'%', digits @ ..] if depth < DEPTH_MAX => {
                let map = PyDict::new(py);
                for _ in 0..natural(digits)? {
                    // The maximum depth rules out keys that are not hashable.
                    map.set_item(self.value(DEPTH_MAX)?, self.value(depth + 1)?)?;
                }
                Ok(map.into_any())
            }
            _ => Err(Stop::Unsupported),
        }
    }

    /// Consumes `count` bytes and the line ending after them.
    fn take(&mut self, count: usize) -> Result<&'a [u8], Stop> {
        let (bytes, rest) = self.input.split_at_checked(count).ok_or(Stop::Unsupported)?;
        self.input = rest.strip_prefix(b"\r\n").ok_or(Stop::Unsupported)?;
        Ok(bytes)
    }

    fn string(&self, bytes: &[u8]) -> Result<Object<'py>, Stop> {
        if !self.decodes {
            return Ok(PyBytes::new(self.py, bytes).into_any());
        }
        Ok(PyString::new(self.py, std::str::from_utf8(bytes).map_err(|_| Stop::Unsupported)?).into_any())
    }
}

/// Parses 1 to 18 digits without a leading zero.
fn natural(digits: &[u8]) -> Result<i64, Stop> {
    if matches!(digits, [] | [b'0', _, ..]) || digits.len() > 18 || !digits.iter().all(u8::is_ascii_digit) {
        return Err(Stop::Unsupported);
    }
    Ok(digits.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0')))
}
