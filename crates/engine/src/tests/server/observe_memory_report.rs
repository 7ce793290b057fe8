//! Tests of `server::observe::memory_report` on a running node.

use pycluster_commands::testing::Node;
use pycluster_server::server::observe::MemoryUsage;
use pycluster_server::server::observe::memory_report::doctor_report;

#[test]
fn doctor_reports_only_actual_problems() {
    let mut node = Node::standalone();
    let mut memory = MemoryUsage { used: 1 << 20, ..MemoryUsage::default() };
    assert!(doctor_report(&memory, &node.core.server).contains("too little data"));
    memory = MemoryUsage { used: 100 << 20, peak: 101 << 20, active: 105 << 20, ..memory };
    assert!(doctor_report(&memory, &node.core.server).contains("No memory problems"));
    memory = MemoryUsage { peak: 200 << 20, active: 150 << 20, clients: 1 << 20, ..memory };
    node.core.server.config.maxmemory = 102 << 20;
    let text = doctor_report(&memory, &node.core.server);
    assert_eq!(text.lines().count(), 4, "{text}");
}
