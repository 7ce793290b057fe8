//! CLIENT LIST and CLIENT INFO, which report one line per client.

use pycluster_protocol::CommandError;
use pycluster_server::clients::{ClientInfo, SessionFlags};

use super::filter::ClientFilter;
use crate::call::{Call, CommandResult};

/// CLIENT INFO
pub(super) fn info(call: &mut Call<'_>) -> CommandResult {
    let mut lines = Vec::new();
    caller_info(call).write(call.now, &mut lines);
    call.reply.verbatim(&lines);
    Ok(())
}

/// CLIENT LIST [filter value ...]
pub(super) fn list(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() == 3 {
        return Err(CommandError::SYNTAX);
    }
    let filter = ClientFilter::parse(call, 2, false)?;
    let mut clients: Vec<ClientInfo<'_>> = call
        .server
        .clients
        .others()
        .filter(|client| !client.session.flags.contains(SessionFlags::KILLED))
        .filter(|client| filter.matches(&client.session, false, call.now))
        .map(ClientInfo::for_other_client)
        .collect();
    if filter.matches(call.session, true, call.now) {
        clients.push(caller_info(call));
    }
    clients.sort_unstable_by_key(|clients| clients.session.id);
    let mut lines = Vec::new();
    for clients in clients {
        clients.write(call.now, &mut lines);
    }
    call.reply.verbatim(&lines);
    Ok(())
}

/// Returns the line for the calling client.
fn caller_info<'a>(call: &'a Call<'_>) -> ClientInfo<'a> {
    ClientInfo::for_running_client(call.session, call.spec, call.args, call.reply)
}

#[cfg(test)]
mod tests {
    use pycluster_resp::Protocol;

    use crate::testing::Node;

    fn ids(reply: &str) -> Vec<&str> {
        let lines = reply.split_once("\r\n").unwrap().1.trim_end().lines();
        lines.map(|line| line.split(' ').next().unwrap()).collect()
    }

    #[test]
    fn client_info_has_valkey_fields_in_order() {
        let mut node = Node::standalone();
        node.run("CLIENT SETNAME me");
        node.run("SELECT 2");
        let reply = node.run("CLIENT INFO");
        let line = reply.split_once("\r\n").unwrap().1.trim_end();
        let names: Vec<&str> = line.split(' ').map(|field| field.split('=').next().unwrap()).collect();
        assert_eq!(
            names.join(" "),
            "id addr laddr fd name age idle flags capa db sub psub ssub multi watch qbuf qbuf-free argv-mem multi-mem \
             rbs rbp obl oll omem tot-mem events cmd user redir resp lib-name lib-ver tot-net-in tot-net-out tot-cmds"
        );
        for field in
            ["id=1", "addr=127.0.0.1:5000", "name=me", "flags=N", "db=2", "cmd=client|info", "tot-cmds=2"]
        {
            assert!(line.split(' ').any(|other| other == field), "{field} in {line}");
        }
        node.protocol = Protocol::Resp3;
        assert!(node.run("CLIENT LIST").starts_with('='));
    }

    #[test]
    fn client_list_is_sorted_by_id_and_applies_all_filters() {
        let mut node = Node::standalone();
        let _sockets = node.connect_extra_clients(3);
        node.run("CLIENT SETNAME me");
        let cases: &[(&str, &[&str])] = &[
            ("CLIENT LIST", &["id=1", "id=2", "id=3", "id=4"]),
            ("CLIENT LIST SKIPME yes", &["id=2", "id=3", "id=4"]),
            ("CLIENT LIST ID 4 2 9", &["id=2", "id=4"]),
            ("CLIENT LIST ID 4 ID 2", &["id=2", "id=4"]),
            ("CLIENT LIST NOT-ID 4 2 SKIPME yes", &["id=3"]),
            ("CLIENT LIST TYPE normal NOT-NAME me", &["id=2", "id=3", "id=4"]),
            ("CLIENT LIST TYPE pubsub", &[]),
            ("CLIENT LIST NAME other NAME me", &["id=1"]),
            ("CLIENT LIST NAME ", &[]),
            ("CLIENT LIST ADDR 127.0.0.1:5000", &["id=1"]),
            ("CLIENT LIST NOT-IP 127.0.0.1", &[]),
            ("CLIENT LIST USER default DB 0 FLAGS N NOT-FLAGS r NOT-CAPA r ID 3", &["id=3"]),
            ("CLIENT LIST DB 1", &[]),
            ("CLIENT LIST TYPE normal ID", &[]),
            ("CLIENT LIST MAXAGE 1", &[]),
        ];
        for (command, expected) in cases {
            assert_eq!(ids(&node.run(command)), *expected, "{command}");
        }
        node.core.server.now.monotonic_us += 5_000_000;
        assert_eq!(ids(&node.run("CLIENT LIST MAXAGE 5 IDLE 5 SKIPME yes")).len(), 3);
    }

    #[test]
    fn invalid_filters_return_valkey_errors() {
        Node::standalone().expect(&[
            ("CLIENT LIST ID", "-ERR syntax error\r\n"),
            ("CLIENT LIST ID x", "-ERR syntax error\r\n"),
            ("CLIENT LIST ID 0", "-ERR client-id should be greater than 0\r\n"),
            ("CLIENT LIST TYPE x", "-ERR Unknown client type 'x'\r\n"),
            ("CLIENT LIST USER x", "-ERR No such user 'x'\r\n"),
            ("CLIENT LIST SKIPME x", "-ERR syntax error\r\n"),
            ("CLIENT LIST MAXAGE x", "-ERR maxage is not an integer or out of range\r\n"),
            ("CLIENT LIST IDLE 0", "-ERR idle should be greater than 0\r\n"),
            ("CLIENT LIST NOT-IDLE 1", "-ERR syntax error\r\n"),
            ("CLIENT LIST FLAGS NZ", "-ERR Unknown flags found in the provided filter: NZ\r\n"),
            ("CLIENT LIST NOT-CAPA x", "-ERR Unknown capa found in the NOT-CAPA filter: x\r\n"),
            ("CLIENT LIST NOT-DB 16", "-ERR NOT-DB number should be between 0 and 15\r\n"),
            ("CLIENT LIST DB x", "-ERR DB is not an integer or out of range\r\n"),
        ]);
    }
}
