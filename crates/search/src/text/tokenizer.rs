//! Splits text into words. Documents and queries use the same rules.

use std::borrow::Cow;

/// True for the bytes of a word that need neither unescaping nor conversion to lower case.
const IS_PLAIN: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0);
    while byte < table.len() {
        table[byte] = matches!(byte as u8, b'a'..=b'z' | b'0'..=b'9' | b'_');
        byte += 1;
    }
    table
};

/// `word` must be in lower case.
#[rustfmt::skip]
pub(crate) fn is_default_stopword(word: &[u8]) -> bool {
    matches!(
        word,
        b"a" | b"an" | b"and" | b"are" | b"as" | b"at" | b"be" | b"but" | b"by"
            | b"for" | b"if" | b"in" | b"into" | b"is" | b"it" | b"no" | b"not" | b"of"
            | b"on" | b"or" | b"such" | b"that" | b"the" | b"their" | b"then" | b"there" | b"these"
            | b"they" | b"this" | b"to" | b"was" | b"will" | b"with"
    )
}

/// True for the bytes that are part of a word without an escape.
pub(crate) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Returns the words of `text`, unescaped and in lower case.
pub(crate) fn words(mut text: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
    std::iter::from_fn(move || {
        while !text.is_empty() {
            let plain_len = text.iter().take_while(|&&byte| IS_PLAIN[usize::from(byte)]).count();
            let word = &text[..plain_len + read_word(&text[plain_len..]).len()];
            text = &text[word.len().max(1)..];
            if word.len() > plain_len {
                return Some(match unescape(word) {
                    Cow::Borrowed(word) => lowercase(word),
                    Cow::Owned(word) => Cow::Owned(lowercase(&word).into_owned()),
                });
            } else if !word.is_empty() {
                return Some(Cow::Borrowed(word));
            }
        }
        None
    })
}

/// Returns the word at the start of `text`, with its escapes. It is empty if `text` starts with a separator.
pub(crate) fn read_word(text: &[u8]) -> &[u8] {
    let mut end = 0;
    loop {
        match text[end..] {
            [b'\\', escaped, ..] if !escaped.is_ascii_control() || escaped.is_ascii_whitespace() => end += 2,
            [byte, ..] if is_word_byte(byte) => end += 1,
            _ => return &text[..end],
        }
    }
}

/// Replaces each backslash and the byte after it with that byte.
pub(crate) fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let mut bytes = text.iter().copied();
    let next = || bytes.next().map(|byte| if byte == b'\\' { bytes.next().unwrap_or(byte) } else { byte });
    Cow::Owned(std::iter::from_fn(next).collect())
}

/// Converts UTF-8 text to lower case, and copies invalid bytes unchanged.
pub(crate) fn lowercase(text: &[u8]) -> Cow<'_, [u8]> {
    if text.is_ascii() {
        let has_upper_case = text.iter().any(u8::is_ascii_uppercase);
        return if has_upper_case { Cow::Owned(text.to_ascii_lowercase()) } else { Cow::Borrowed(text) };
    }
    let mut lower = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        // Unlike `str::to_lowercase`, this ignores context, so a prefix converts like the complete word.
        for letter in chunk.valid().chars().flat_map(char::to_lowercase) {
            lower.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        lower.extend_from_slice(chunk.invalid());
    }
    Cow::Owned(lower)
}
