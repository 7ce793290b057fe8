//! Tests of SAVE and BGSAVE from a client's point of view.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use pycluster_server::clients::SessionFlags;
use pycluster_server::persistence::snapshot::{Purpose, Snapshots, remove_stale_files};

use crate::testing::{TestClient, TestServer};

/// A temporary directory for one test.
struct Directory(PathBuf);

impl Directory {
    fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("pycluster-image-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn file_names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.0).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn read_dump(&self) -> Vec<u8> {
        std::fs::read(self.0.join("dump.rdb")).unwrap()
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).unwrap();
    }
}

fn server_in_directory(directory: &Path) -> (TestServer, TestClient) {
    let mut host = TestServer::standalone();
    host.core.server.config.dir = directory.display().to_string();
    let wire = host.connect();
    (host, wire)
}

/// Runs the event loop until the save has finished.
fn wait_for_save(host: &mut TestServer) {
    while host.core.server.persistence.saves.is_running() {
        host.wait();
    }
}

/// Returns commands that create a list large enough to be saved in slices.
fn large_list_commands() -> String {
    format!("RPUSH large {}\n", "element ".repeat(500)).repeat(200)
}

#[test]
fn save_replies_once_the_dump_exists_and_leaves_no_temp_file() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    assert_eq!(host.run(&mut wire, "SET key value"), "+OK\r\n");
    wire.send("SAVE");
    assert_eq!(host.wait_for_output(&mut wire), "+OK\r\n");
    assert_eq!(directory.file_names(), ["dump.rdb"]);
    let dump = directory.read_dump();
    assert!(dump.starts_with(b"REDIS0010"));
    assert!(dump.windows(10).any(|window| window == b"\x03key\x05value"));
    assert_eq!(
        (host.core.server.persistence.saves.count, host.core.server.persistence.saves.last_succeeded),
        (1, true)
    );
    assert_eq!(host.core.server.persistence.saves.unsaved_changes(host.core.keyspace.stats.dirty), 0);
}

#[test]
fn save_excludes_changes_made_after_it_started() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    let fill: String = (0..20_000).map(|index| format!("SET key:{index} before\n")).collect();
    host.run_all(&mut wire, &fill);
    wire.send("BGSAVE\nSET key:19999 after\nDEL key:19998\nSET new after\nBGSAVE\nSAVE");
    let replies = host.wait_for_output(&mut wire);
    assert!(
        replies.starts_with(
            "+Background saving started\r\n+OK\r\n:1\r\n+OK\r\n-ERR Background save already in progress\r\n"
        ),
        "{replies}"
    );
    wait_for_save(&mut host);
    let dump = directory.read_dump();
    let count = |needle: &[u8]| dump.windows(needle.len()).filter(|window| *window == needle).count();
    assert_eq!((count(b"before"), count(b"after")), (20_000, 0));
    assert_eq!(host.core.server.persistence.saves.unsaved_changes(host.core.keyspace.stats.dirty), 3);
}

#[test]
fn write_to_a_large_value_being_saved_blocks_only_the_writer() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    let mut other = host.connect();
    host.run_all(&mut wire, &large_list_commands());
    wire.send("BGSAVE\nLLEN large\nRPUSH large new\nPING");
    host.run_until_idle();
    assert_eq!(wire.received(), "+Background saving started\r\n:100000\r\n");
    other.send("SET other value\nLLEN large\nMULTI\nLPOP large\nEXEC\nPING");
    host.run_until_idle();
    assert_eq!(other.received(), "+OK\r\n:100000\r\n+OK\r\n+QUEUED\r\n");
    wait_for_save(&mut host);
    host.run_until_idle();
    assert_eq!(wire.received(), ":100001\r\n+PONG\r\n");
    assert_eq!(other.received(), "*1\r\n$7\r\nelement\r\n+PONG\r\n");
    let last = b"\x87element\x08\xff";
    assert!(!directory.read_dump().windows(3).any(|window| window == b"new"));
    assert!(directory.read_dump().len() > last.len());
}

#[test]
fn shared_link_rejects_a_write_that_keeps_waiting_for_a_large_value() {
    let directory = Directory::new();
    let (mut host, mut link) = server_in_directory(&directory.0);
    host.run_all(&mut link, &large_list_commands());
    host.run(&mut link, "CONFIG SET rdb-key-save-delay 1000000000");
    host.run(&mut link, "BGSAVE");
    host.core.server.clients.others_mut().for_each(|it| it.session.flags.insert(SessionFlags::NO_KEY_WAIT));
    link.send("RPUSH large new\nSET later value");
    assert!(host.wait_for_output(&mut link).starts_with("?KEYWAIT "));
    let mut other = host.connect();
    assert_eq!(host.run(&mut other, "LLEN large\nEXISTS later"), ":100000\r\n:0\r\n");
}

#[test]
fn large_value_can_be_deleted_while_it_is_being_saved() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    host.run_all(&mut wire, &large_list_commands());
    wire.send("BGSAVE\nDEL large\nPING");
    host.run_until_idle();
    assert_eq!(wire.received(), "+Background saving started\r\n:1\r\n+PONG\r\n");
    wait_for_save(&mut host);
    // The bound is low because the dump is compressed.
    assert!(directory.read_dump().len() > 2_000);
    while host.core.keyspace.free_step(1_000) {}
    assert_eq!(host.core.keyspace.slab_bytes(), 0);
}

#[test]
fn failed_save_rejects_writes_while_save_points_are_set() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0.join("missing"));
    assert_eq!(host.run(&mut wire, "CONFIG SET save \"1000 1000\"\nSET a 1"), "+OK\r\n+OK\r\n");
    wire.send("SAVE");
    assert_eq!(host.wait_for_output(&mut wire), "-ERR\r\n");
    let replies = host.run(&mut wire, "SET a 2\nPING\nGET a");
    assert!(replies.starts_with("-MISCONF Valkey is configured to save RDB snapshots"), "{replies}");
    assert_eq!(replies.matches("-MISCONF").count(), 2);
    assert!(replies.ends_with("$1\r\n1\r\n"));
    host.core.server.config.dir = directory.0.display().to_string();
    wire.send("BGSAVE");
    assert_eq!(host.wait_for_output(&mut wire), "+Background saving started\r\n");
    wait_for_save(&mut host);
    assert_eq!(host.run(&mut wire, "SET a 2\nPING"), "+OK\r\n+PONG\r\n");
    assert_eq!(directory.file_names(), ["dump.rdb"]);
}

#[test]
fn failed_rename_leaves_no_temp_file() {
    let directory = Directory::new();
    std::fs::create_dir_all(directory.0.join("dump.rdb/taken")).unwrap();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    wire.send("SAVE");
    assert_eq!(host.wait_for_output(&mut wire), "-ERR\r\n");
    host.core.server.persistence.snapshots = Snapshots::default();
    assert_eq!(directory.file_names(), ["dump.rdb"]);
}

#[test]
fn cancelled_save_keeps_the_old_dump_and_leaves_no_temp_file() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    wire.send("SAVE");
    assert_eq!(host.wait_for_output(&mut wire), "+OK\r\n");
    let old = directory.read_dump();
    host.run_all(&mut wire, &large_list_commands());
    let mut other = host.connect();
    assert_eq!(
        host.run(&mut wire, "BGSAVE\nBGSAVE CANCEL\nBGSAVE CANCEL\nRPUSH large new"),
        "+Background saving started\r\n+Background saving cancelled\r\n\
         -ERR Background saving is currently not in progress or scheduled\r\n:100001\r\n"
    );
    assert_eq!(host.run(&mut other, "RPUSH large new"), ":100002\r\n");
    assert!(host.core.server.persistence.saves.last_succeeded);
    host.core.server.persistence.snapshots = Snapshots::default();
    assert_eq!((directory.file_names(), directory.read_dump()), (vec!["dump.rdb".to_owned()], old));
}

#[test]
fn save_points_and_flushall_start_a_save_automatically() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    host.run(&mut wire, "CONFIG SET save \"10 2\"\nSET a 1\nSET b 2");
    host.core.server.persistence.saves.last_saved_at = host.core.server.now;
    host.core.tick();
    assert!(!host.core.server.persistence.saves.is_running());
    host.core.server.now.monotonic_us += 11_000_000;
    host.core.tick();
    assert!(host.core.server.persistence.saves.is_running());
    wait_for_save(&mut host);
    let full = directory.read_dump().len();
    host.run(&mut wire, "FLUSHALL");
    host.core.tick();
    wait_for_save(&mut host);
    assert!(directory.read_dump().len() < full);
    assert_eq!(host.core.server.persistence.saves.count, 2);
}

#[test]
fn flushall_replies_only_after_the_empty_snapshot_is_saved() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    let has_key = || directory.read_dump().windows(10).any(|window| window == b"\x03key\x05value");
    host.run(&mut wire, "CONFIG SET save \"3600 1\"");
    let mut others = [host.connect(), host.connect()];
    for concurrent_command in ["PING", "BGSAVE", "SAVE", "PSYNC ? -1"] {
        assert_eq!(host.run(&mut wire, "SET key value\nCONFIG SET rdb-key-save-delay 0"), "+OK\r\n+OK\r\n");
        wire.send("SAVE");
        assert_eq!((host.wait_for_output(&mut wire).as_str(), has_key()), ("+OK\r\n", true));
        // Slow down snapshots, so that the next snapshot is still running at FLUSHALL.
        host.run(&mut wire, "CONFIG SET rdb-key-save-delay 50000");
        host.run(&mut others[0], "REPLCONF capa eof");
        host.run(&mut others[0], concurrent_command);
        wire.send("MULTI\nFLUSHALL\nEXEC\nPING");
        let mut reply = String::new();
        while !reply.ends_with("PONG\r\n") {
            reply += &host.wait_for_output(&mut wire);
            assert_eq!(reply.contains("PONG"), !has_key(), "{concurrent_command}: {reply}");
        }
        others.rotate_left(1);
    }
    assert_eq!(host.run(&mut wire, "CONFIG SET save \"\"\nFLUSHALL"), "+OK\r\n+OK\r\n");
}

#[test]
fn automatic_save_is_preempted_by_a_full_sync_only_once() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    // The delay is so long that a snapshot only ends if it is cancelled.
    host.run(&mut wire, "SET a 1\nSET b 2\nCONFIG SET save \"1 1\" rdb-key-save-delay 100000000");
    let begin_save = |host: &mut TestServer| {
        host.core.server.now.monotonic_us += 2_000_000;
        host.core.tick();
        assert!(host.core.server.persistence.saves.is_running());
    };
    let purpose = |host: &TestServer| {
        host.core.server.persistence.snapshots.running.as_ref().map(|snapshot| snapshot.purpose)
    };
    begin_save(&mut host);
    let mut replica = host.connect();
    host.run(&mut replica, "REPLCONF capa eof");
    host.run(&mut replica, "PSYNC ? -1");
    assert_eq!(purpose(&host), Some(Purpose::Sync));
    drop(replica);
    host.core.server.persistence.snapshots.running = None;
    host.core.keyspace.abort_snapshot();
    begin_save(&mut host);
    let mut other = host.connect();
    host.run(&mut other, "REPLCONF capa eof");
    host.run(&mut other, "PSYNC ? -1");
    assert_eq!(purpose(&host), Some(Purpose::Save));
}

#[test]
fn temp_files_of_dead_processes_are_removed() {
    let directory = Directory::new();
    // 4000000000 is far above the highest possible pid.
    let names =
        ["temp-4000000000.rdb", &format!("temp-{}.rdb", std::process::id()), "temp-1.rdb", "temp-x.rdb"];
    names.iter().for_each(|name| std::fs::write(directory.0.join(name), b"half").unwrap());
    remove_stale_files(&directory.0).unwrap();
    assert_eq!(directory.file_names(), ["temp-1.rdb", "temp-x.rdb"]);
}

#[test]
fn debug_reload_restores_all_data_from_the_dump() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    host.core.server.config.enable_debug_command = pycluster_config::DebugAccess::Enabled;
    host.run_all(&mut wire, &large_list_commands());
    let sets = "SADD set a b 1\nHSET hash f v\nZADD zset 1.5 m\nXADD stream 1-1 f v\nSET text value PXAT 4102444800000";
    host.run(&mut wire, sets);
    let digest = host.run(&mut wire, "DEBUG DIGEST");
    assert_eq!(host.run(&mut wire, "DEBUG RELOAD\nDBSIZE"), "+OK\r\n:6\r\n");
    assert_eq!(host.run(&mut wire, "DEBUG DIGEST"), digest);
    assert_eq!(
        host.run(&mut wire, "SET other value\nDEBUG RELOAD NOSAVE\nEXISTS other"),
        "+OK\r\n+OK\r\n:0\r\n"
    );
    let refused = host.run(&mut wire, "DEBUG RELOAD NOSAVE NOFLUSH\nDEBUG RELOAD OFTEN");
    assert_eq!(
        refused,
        "-ERR Error trying to load the RDB dump, check server logs\r\n\
         -ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.\r\n"
    );
    host.core.server.config.dir = directory.0.join("missing").display().to_string();
    assert_eq!(host.run(&mut wire, "DEBUG RELOAD\nDBSIZE"), "-ERR\r\n:6\r\n");
}

#[test]
fn rdb_key_save_delay_slows_down_a_save() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    host.run(&mut wire, "SET a 1\nCONFIG SET rdb-key-save-delay 60000000");
    wire.send("BGSAVE");
    assert_eq!(host.wait_for_output(&mut wire), "+Background saving started\r\n");
    for _ in 0..20 {
        host.run_until_idle();
    }
    assert!(host.core.server.persistence.saves.is_running());
    assert_eq!(host.run(&mut wire, "SET a 2\nCONFIG SET rdb-key-save-delay 0"), "+OK\r\n+OK\r\n");
    wait_for_save(&mut host);
    assert_eq!(directory.file_names(), ["dump.rdb"]);
}

#[test]
fn commands_pipelined_after_save_run_even_if_the_client_disconnects() {
    let directory = Directory::new();
    let (mut host, mut wire) = server_in_directory(&directory.0);
    host.run_all(&mut wire, &large_list_commands());
    let mut client = host.connect_over_tcp();
    client.send("SAVE\nSET behind it\nPING");
    host.step();
    assert!(host.core.server.persistence.saves.is_running());
    client.reset();
    wait_for_save(&mut host);
    host.run_until_idle();
    assert_eq!(host.core.server.clients.len(), 1);
    assert_eq!(host.run(&mut wire, "GET behind"), "$2\r\nit\r\n");
}
