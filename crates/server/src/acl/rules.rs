//! Helpers for parsing ACL rules, including selectors that were split at spaces.

use std::borrow::Cow;

use pycluster_protocol::Registry;

/// The context needed to interpret ACL rules.
#[derive(Clone, Copy, Debug)]
pub struct RuleContext {
    /// The command table.
    pub commands: &'static Registry,
    /// New users may access all channels (`acl-pubsub-default`).
    pub all_channels: bool,
}

/// Returns whether `text` is a valid user name or pattern. Whitespace and NUL are forbidden because they
/// would split the text when the rules are parsed again.
pub(super) fn is_valid_name(text: &[u8]) -> bool {
    !text.iter().any(|byte| matches!(byte, b' ' | b'\t' | b'\n' | 0x0B | 0x0C | b'\r' | 0))
}

/// Rejoins selectors that were split into several arguments, from an argument that starts with `(` to the
/// next argument that ends with `)`.
///
/// # Errors
/// Returns the first argument of an unterminated selector.
pub(super) fn merge_selectors<'a>(args: &[&'a [u8]]) -> Result<Vec<Cow<'a, [u8]>>, &'a [u8]> {
    let mut merged = Vec::with_capacity(args.len());
    let mut open: Option<(&[u8], Vec<u8>)> = None;
    for &arg in args {
        match &mut open {
            None if arg.starts_with(b"(") && !arg.ends_with(b")") => open = Some((arg, arg.to_vec())),
            None => merged.push(Cow::Borrowed(arg)),
            Some((_, selector)) => {
                selector.push(b' ');
                selector.extend_from_slice(arg);
                if arg.ends_with(b")") {
                    merged.extend(open.take().map(|(_, selector)| Cow::Owned(selector)));
                }
            }
        }
    }
    match open {
        None => Ok(merged),
        Some((first, _)) => Err(first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merge_selectors_in(args: &str) -> Result<Vec<String>, String> {
        let args: Vec<&[u8]> = args.split(' ').map(str::as_bytes).collect();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        merge_selectors(&args).map(|rules| rules.iter().map(|rule| text(rule)).collect()).map_err(text)
    }

    #[test]
    fn selector_split_across_arguments_is_rejoined() {
        assert_eq!(
            merge_selectors_in("on (+get ~a ) (~b) off"),
            Ok(["on", "(+get ~a )", "(~b)", "off"].map(String::from).into())
        );
        assert_eq!(merge_selectors_in("on (+get (~a)"), Ok(["on", "(+get (~a)"].map(String::from).into()));
        assert_eq!(merge_selectors_in("(~a) (+get ~b"), Err("(+get".to_owned()));
    }
}
