//! Client metadata: the connection's id and name, its client library and its capabilities.

use pycluster_protocol::{validate_library_info, validate_name};
use pycluster_server::clients::SessionFlags;

use crate::call::{Call, CommandResult};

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
