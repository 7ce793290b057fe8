//! Parses PEM files, which hold certificates and keys as base64 blocks between BEGIN and END lines.

use base64ct::{Base64, Encoding};

const BEGIN_PREFIX: &str = "-----BEGIN ";
const END_PREFIX: &str = "-----END ";
const BOUNDARY_SUFFIX: &str = "-----";
/// Occurs in every BEGIN line in UTF-16, in both byte orders.
const UTF16_BEGIN: &[u8] = b"-\0B\0E\0G\0I\0N\0";

pub(crate) const INVALID_PEM_ERROR: &str = "the file is not valid PEM";
pub(crate) const UTF16_ERROR: &str = "the file is encoded as UTF-16; save it as UTF-8";

/// A PEM block.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Block {
    /// The block type, such as `CERTIFICATE`.
    pub label: String,
    /// The `Name: value` header lines.
    headers: Vec<(String, String)>,
    base64: String,
}

impl Block {
    /// Returns the value of a header.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, text)| text.as_str())
    }

    /// Decodes the block's contents. Returns `None` if the base64 is invalid.
    pub(crate) fn decode(&self) -> Option<Vec<u8>> {
        Base64::decode_vec(&self.base64).ok()
    }
}

/// Parses the blocks in a file, ignoring any text between them.
///
/// All line endings are accepted. Byte-order marks are ignored, even in the middle of concatenated files.
///
/// # Errors
/// Returns the reason if a block is unterminated or in UTF-16.
pub(crate) fn parse_blocks(file: &[u8]) -> Result<Vec<Block>, &'static str> {
    // Such a block would otherwise be skipped as text, for example after a UTF-8 block of a concatenated file.
    if file.windows(UTF16_BEGIN.len()).any(|bytes| bytes == UTF16_BEGIN) {
        return Err(UTF16_ERROR);
    }
    let text = String::from_utf8_lossy(file).replace('\u{feff}', "\n");
    let (mut blocks, mut open) = (Vec::new(), None::<Block>);
    for line in text.split(['\n', '\r']).map(str::trim) {
        let label =
            |start| line.strip_prefix(start).and_then(|rest: &str| rest.strip_suffix(BOUNDARY_SUFFIX));
        match (&mut open, label(BEGIN_PREFIX), label(END_PREFIX)) {
            (None, Some(label), _) => open = Some(Block { label: label.to_owned(), ..Block::default() }),
            (None, None, _) => {}
            (Some(_), Some(_), _) => return Err(INVALID_PEM_ERROR),
            (Some(block), None, Some(label)) if label == block.label => blocks.extend(open.take()),
            (Some(_), None, Some(_)) => return Err(INVALID_PEM_ERROR),
            (Some(block), None, None) => match line.split_once(':') {
                Some((name, text)) => block.headers.push((name.to_owned(), text.trim().to_owned())),
                None => block.base64.push_str(line),
            },
        }
    }
    open.is_none().then_some(blocks).ok_or(INVALID_PEM_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_PEM: &str = "a comment\n-----BEGIN A-----\nQUJD\nREVG\n-----END A-----\n\
        -----BEGIN B KEY-----\nProc-Type: 4,ENCRYPTED\n\nQQ==\n-----END B KEY-----";

    fn decoded_blocks(file: &[u8]) -> Vec<(String, Vec<u8>)> {
        let blocks = parse_blocks(file).unwrap();
        blocks.into_iter().map(|block| (block.label.clone(), block.decode().unwrap())).collect()
    }

    #[test]
    fn parsing_ignores_byte_order_marks_and_line_ending_style() {
        let expected = [("A".to_owned(), b"ABCDEF".to_vec()), ("B KEY".to_owned(), b"A".to_vec())];
        let marked = format!("\u{feff}{SAMPLE_PEM}").replace("-----END A-----\n", "-----END A-----\u{feff}");
        for file in [
            SAMPLE_PEM.as_bytes().to_vec(),
            SAMPLE_PEM.replace('\n', "\r\n").into_bytes(),
            SAMPLE_PEM.replace('\n', "\r").into_bytes(),
            SAMPLE_PEM.replace('\n', " \n  ").into_bytes(),
            marked.into_bytes(),
        ] {
            assert_eq!(decoded_blocks(&file), expected, "{file:?}");
        }
        assert_eq!(parse_blocks(SAMPLE_PEM.as_bytes()).unwrap()[1].header("Proc-Type"), Some("4,ENCRYPTED"));
    }

    #[test]
    fn utf16_is_rejected_even_after_valid_blocks() {
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            for start in ["", &format!("{SAMPLE_PEM}\n")] {
                let mut file = start.as_bytes().to_vec();
                file.extend(format!("\u{feff}{SAMPLE_PEM}").encode_utf16().flat_map(to_bytes));
                assert_eq!(parse_blocks(&file), Err(UTF16_ERROR));
            }
        }
    }

    #[test]
    fn unterminated_and_commented_out_pem_blocks_are_not_loaded() {
        for file in [
            &SAMPLE_PEM[..40],
            &SAMPLE_PEM[..90],
            &SAMPLE_PEM.replace("END A", "END B"),
            &SAMPLE_PEM.replace("-----END A-----\n", ""),
        ] {
            assert_eq!(parse_blocks(file.as_bytes()), Err(INVALID_PEM_ERROR), "{file}");
        }
        assert_eq!(parse_blocks(b"# -----BEGIN A-----\n# QUJD\n# -----END A-----\n"), Ok(Vec::new()));
        assert_eq!(parse_blocks(b"-----BEGIN A-----\nQ\n-----END A-----").unwrap()[0].decode(), None);
    }
}
