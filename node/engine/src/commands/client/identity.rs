//! Client metadata: the connection's id and name, its client library and its capabilities.

use crate::clients::SessionFlags;
use crate::command_table::CommandError;
use crate::commands::call::{Call, CommandResult};
use crate::resp::{Args, truncate_at_nul};

/// Returns whether `text` is safe to print in CLIENT LIST: printable ASCII without spaces.
fn is_printable(text: &[u8]) -> bool {
    truncate_at_nul(text).iter().all(u8::is_ascii_graphic)
}

/// Validates a client name.
///
/// # Errors
/// The name contains spaces or special characters.
pub fn validate_name(name: &[u8]) -> Result<&[u8], CommandError> {
    if is_printable(name) {
        return Ok(name);
    }
    Err(CommandError::from_static("ERR Client names cannot contain spaces, newlines or special characters."))
}

/// CLIENT ID
pub(super) fn id(call: &mut Call<'_>) -> CommandResult {
    call.reply.integer(call.session.id as i64);
    Ok(())
}

/// CLIENT GETNAME
pub(super) fn getname(call: &mut Call<'_>) -> CommandResult {
    match call.session.name.as_slice() {
        b"" => call.reply.null(),
        name => call.reply.bulk(name),
    }
    Ok(())
}

/// CLIENT SETNAME connection-name
pub(super) fn setname(call: &mut Call<'_>) -> CommandResult {
    call.session.name = validate_name(call.args.get(2))?.to_vec();
    call.reply.ok();
    Ok(())
}

/// CLIENT SETINFO (LIB-NAME name | LIB-VER version)
pub(super) fn setinfo(call: &mut Call<'_>) -> CommandResult {
    validate_library_info(call.args)?;
    let field = if call.is_keyword(2, "LIB-NAME") {
        &mut call.session.lib_name
    } else {
        &mut call.session.lib_version
    };
    *field = call.args.get(3).to_vec();
    call.reply.ok();
    Ok(())
}

/// Validates the arguments of CLIENT SETINFO.
///
/// # Errors
/// The option is unknown, or its value contains spaces or special characters.
pub fn validate_library_info(args: Args<'_>) -> CommandResult {
    let option = args.get(2);
    if !option.eq_ignore_ascii_case(b"LIB-NAME") && !option.eq_ignore_ascii_case(b"LIB-VER") {
        return Err(CommandError::with_quoted_input("ERR Unrecognized option '", option, "'"));
    }
    if !is_printable(args.get(3)) {
        let reason = " cannot contain spaces, newlines or special characters.";
        return Err(CommandError::with_quoted_input("ERR ", option, reason));
    }
    Ok(())
}

/// CLIENT CAPA capability [capability ...]
pub(super) fn capa(call: &mut Call<'_>) -> CommandResult {
    // Unknown capabilities are ignored.
    if (2..call.args.len()).any(|index| call.is_keyword(index, "REDIRECT")) {
        call.session.flags.insert(SessionFlags::CAPA_REDIRECT);
    }
    call.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    const NOT_PRINTABLE_ERROR: &str = "cannot contain spaces, newlines or special characters.\r\n";

    #[test]
    fn client_name_must_be_printable_without_spaces() {
        let mut node = Node::standalone();
        node.expect(&[
            ("CLIENT GETNAME", "$-1\r\n"),
            ("CLIENT SETNAME !worker~", "+OK\r\n"),
            ("CLIENT GETNAME", "$8\r\n!worker~\r\n"),
            ("CLIENT SETNAME a\nb", &format!("-ERR Client names {NOT_PRINTABLE_ERROR}")),
            ("CLIENT SETNAME caf\u{e9}", &format!("-ERR Client names {NOT_PRINTABLE_ERROR}")),
            ("CLIENT GETNAME", "$8\r\n!worker~\r\n"),
            ("CLIENT SETNAME ", "+OK\r\n"),
            ("CLIENT GETNAME", "$-1\r\n"),
        ]);
    }

    #[test]
    fn setinfo_stores_library_name_and_version() {
        let mut node = Node::standalone();
        node.expect(&[
            ("CLIENT SETINFO lib-name x", "+OK\r\n"),
            ("CLIENT SETINFO LIB-VER 1.0", "+OK\r\n"),
            ("CLIENT SETINFO Lib-Ver 1\t0", &format!("-ERR Lib-Ver {NOT_PRINTABLE_ERROR}")),
            ("CLIENT SETINFO age 7", "-ERR Unrecognized option 'age'\r\n"),
        ]);
        assert_eq!(
            (node.session.lib_name.as_slice(), node.session.lib_version.as_slice()),
            (&b"x"[..], &b"1.0"[..])
        );
    }
}
