//! Tests of `cluster::ownership::lease` on a running node.

use std::fs::File;
use std::os::unix::fs::FileExt;

use pycluster_commands::testing::Node;
use pycluster_server::cluster::ownership::Lease;
use pycluster_server::cluster::ownership::lease::{ERROR_TEXT_BYTES, NEVER_EXPIRES, PAGE_BYTES};
use pycluster_system::clock::boottime_ms;
use rustix::fs::{MemfdFlags, memfd_create};

fn page(until_ms: u64) -> File {
    let file = File::from(memfd_create("lease", MemfdFlags::CLOEXEC).unwrap());
    file.set_len(PAGE_BYTES as u64).unwrap();
    file.write_all_at(&until_ms.to_ne_bytes(), 0).unwrap();
    file.write_all_at(&1u64.to_ne_bytes(), 8).unwrap();
    file.write_all_at(b"old\0", ERROR_TEXT_BYTES as u64).unwrap();
    file.write_all_at(b"cut off\0", 2 * ERROR_TEXT_BYTES as u64).unwrap();
    file
}

#[test]
fn primary_with_expired_lease_rejects_writes_and_serves_reads() {
    let mut node = Node::standalone();
    node.run("SET k v");
    let file = page(boottime_ms() + 60_000);
    node.core.server.ownership.lease.attach(&file).unwrap();
    node.expect(&[("SET k w", "+OK\r\n")]);
    file.write_all_at(&1u64.to_ne_bytes(), 0).unwrap();
    assert!(node.core.server.ownership.lease.expired_since_refresh());
    node.core.server.ownership.lease.refresh();
    node.expect(&[("SET k x", "-CLUSTERDOWN cut off\r\n"), ("GET k", "$1\r\nw\r\n")]);
    file.write_all_at(&NEVER_EXPIRES.to_ne_bytes(), 0).unwrap();
    node.core.server.ownership.lease.refresh();
    node.expect(&[("SET k x", "+OK\r\n")]);
}

#[test]
fn truncated_lease_file_leaves_the_current_lease_unchanged() {
    let mut lease = Lease::default();
    lease.attach(page(1)).unwrap();
    assert!(lease.is_expired());
    lease.attach(File::from(memfd_create("empty", MemfdFlags::CLOEXEC).unwrap())).unwrap_err();
    assert!(lease.is_expired());
    lease.detach();
    assert!(!lease.is_expired());
}
