//! A strict reply parser that rejects anything that is not valid RESP.

/// Returns the length of the first value in `bytes` and whether it is a push message, or `None` if it is
/// incomplete.
///
/// # Errors
///
/// Returns an error if the bytes are not valid RESP.
pub(crate) fn scan_first_value(bytes: &[u8]) -> Result<Option<(usize, bool)>, String> {
    let mut at = 0;
    let is_push = bytes.first() == Some(&b'>');
    let mut remaining = 1usize;
    while remaining > 0 {
        let Some(end) = bytes[at..].windows(2).position(|pair| pair == b"\r\n") else { return Ok(None) };
        let (kind, line) = (bytes[at], &bytes[at + 1..at + end]);
        at += end + 2;
        remaining -= 1;
        let number = || {
            let text = std::str::from_utf8(line).map_err(|_| "length is not valid UTF-8".to_owned())?;
            text.parse::<i64>().map_err(|_| format!("invalid length: {text:?}"))
        };
        match kind {
            b'+' | b'-' if line.iter().any(|byte| matches!(byte, b'\r' | b'\n')) => {
                return Err("line break inside a simple string or error".to_owned());
            }
            b'+' | b'-' | b'(' => {}
            b':' => drop(number()?),
            b',' => check_double(line)?,
            b'#' if matches!(line, b"t" | b"f") => {}
            b'_' if line.is_empty() => {}
            b'$' | b'=' | b'!' => {
                let length = number()?;
                if length >= 0 {
                    let end = at + length as usize;
                    match bytes.get(end..end + 2) {
                        None => return Ok(None),
                        Some(b"\r\n") => at = end + 2,
                        // The snapshot that answers SYNC has no trailing CRLF.
                        Some(_) if bytes[at..].starts_with(b"REDIS0") => at = end,
                        Some(_) => return Err(format!("missing CRLF after {length} bytes")),
                    }
                } else if length != -1 || kind != b'$' {
                    return Err(format!("invalid bulk length {length}"));
                }
            }
            b'*' | b'~' | b'>' | b'%' => {
                let count = number()?;
                if count < -1 || (count == -1 && kind != b'*') {
                    return Err(format!("invalid aggregate length {count}"));
                }
                remaining += count.max(0) as usize * if kind == b'%' { 2 } else { 1 };
            }
            _ => return Err(format!("unknown RESP type: {}", kind.escape_ascii())),
        }
    }
    Ok(Some((at, is_push)))
}

fn check_double(line: &[u8]) -> Result<(), String> {
    let text = String::from_utf8_lossy(line);
    match text.parse::<f64>() {
        Ok(_) => Ok(()),
        Err(_) => Err(format!("invalid double: {text:?}")),
    }
}
