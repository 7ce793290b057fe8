//! Reads one member of a JSON object. Like Redis, this validates only what it needs to find the member.

use std::borrow::Cow;

use super::lexer::Lexer;
use super::value::{Value, parse_decimal};

/// Arrays that are nested more deeply are unreadable. This bounds the recursion.
const DEPTH_MAX: usize = 64;

/// The value of the first top-level member called `name`. Returns `None` if it is missing, invalid or an object.
pub(super) fn member<'a>(json: &'a [u8], name: &[u8]) -> Option<Value<'a>> {
    let mut lexer = Lexer(json);
    lexer.skip("{").then_some(())?;
    while lexer.peek()? == b'"' {
        let is_selected = lexer.quoted()? == name;
        lexer.skip(":").then_some(())?;
        if is_selected {
            return read_value(&mut lexer, 0);
        }
        skip_value(&mut lexer)?;
        lexer.skip(",").then_some(())?;
    }
    None
}

/// Whether an element of the valid array `text` satisfies `predicate`.
pub(super) fn any_element(text: &[u8], predicate: impl Fn(&Value<'_>) -> bool) -> bool {
    let mut is_found = false;
    read_array(&mut Lexer(text), 0, &mut |element| is_found = is_found || predicate(&element));
    is_found
}

fn read_value<'a>(lexer: &mut Lexer<'a>, depth: usize) -> Option<Value<'a>> {
    match lexer.peek()? {
        b'"' => lexer.quoted().map(|text| Value::String(unescape(text))),
        b'[' => {
            let start = lexer.0;
            read_array(lexer, depth, &mut drop)?;
            Some(Value::Array(&start[..start.len() - lexer.0.len()]))
        }
        b'+' | b'-' | b'0'..=b'9' => parse_decimal(lexer.take_while(is_number_byte)).map(Value::Number),
        _ => read_keyword(lexer),
    }
}

fn read_array<'a>(lexer: &mut Lexer<'a>, depth: usize, visit: &mut dyn FnMut(Value<'a>)) -> Option<()> {
    (depth < DEPTH_MAX && lexer.skip("[")).then_some(())?;
    if lexer.skip("]") {
        return Some(());
    }
    loop {
        visit(read_value(lexer, depth + 1)?);
        if !lexer.skip(",") {
            return lexer.skip("]").then_some(());
        }
    }
}

fn read_keyword(lexer: &mut Lexer<'_>) -> Option<Value<'static>> {
    match lexer.take_while(|byte| !matches!(byte, b' ' | b'\t'..=b'\r' | b',' | b']' | b'}')) {
        b"true" => Some(Value::Number(1.0)),
        b"false" => Some(Value::Number(0.0)),
        b"null" => Some(Value::Null),
        _ => None,
    }
}

fn skip_value(lexer: &mut Lexer<'_>) -> Option<()> {
    match lexer.peek()? {
        b'"' => lexer.quoted().map(drop),
        b'[' => skip_container(lexer, b'[', b']'),
        b'{' => skip_container(lexer, b'{', b'}'),
        b't' | b'f' | b'n' => read_keyword(lexer).map(drop),
        _ => (!lexer.take_while(is_number_byte).is_empty()).then_some(()),
    }
}

fn skip_container(lexer: &mut Lexer<'_>, open: u8, close: u8) -> Option<()> {
    let mut depth = 0usize;
    loop {
        if lexer.peek()? == b'"' {
            lexer.quoted()?;
            continue;
        }
        let byte = *lexer.0.split_off_first()?;
        depth = depth + usize::from(byte == open) - usize::from(byte == close);
        if depth == 0 {
            return Some(());
        }
    }
}

fn is_number_byte(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E')
}

/// Decode the escapes in a string. As in Redis, `\u` is not decoded and only loses its backslash.
fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let (mut decoded, mut bytes) = (Vec::with_capacity(text.len()), text.iter().copied());
    while let Some(byte) = bytes.next() {
        decoded.push(match if byte == b'\\' { bytes.next() } else { None } {
            Some(b'b') => 0x08,
            Some(b'f') => 0x0c,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            Some(other) => other,
            None => byte,
        });
    }
    Cow::Owned(decoded)
}
