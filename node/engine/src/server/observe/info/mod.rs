//! INFO: a node's state and statistics, in sections of named fields.

mod advice;
mod clients;
mod commands;
mod cpu;
mod fields;
mod keyspace;
mod memory;
mod persistence;
mod replication;
mod server;
mod stats;

use crate::clients::Session;
use crate::keyspace::Keyspace;
use crate::server::Server;
use fields::Fields;

/// The state from which INFO fields are read.
pub struct Subject<'a> {
    pub keyspace: &'a Keyspace,
    pub server: &'a Server,
    /// The client that sent INFO. It is checked out of the client table while its command runs.
    pub session: Option<&'a Session>,
}

/// Which INFO arguments select a section, in addition to its own name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Asked {
    /// No arguments, `default` and `all`.
    Always,
    /// Only `all`.
    All,
    /// None: the section must be named.
    Named,
}

struct Section {
    /// The lowercase name that selects the section.
    name: &'static str,
    title: &'static str,
    asked: Asked,
    write: fn(&Subject<'_>, &mut Fields),
}

const fn section(
    title: &'static str,
    name: &'static str,
    asked: Asked,
    write: fn(&Subject<'_>, &mut Fields),
) -> Section {
    Section { name, title, asked, write }
}

/// All sections in Valkey's order, which is used regardless of the order of the arguments.
const SECTIONS: &[Section] = &[
    section("Server", "server", Asked::Always, server::write),
    section("Clients", "clients", Asked::Always, clients::write),
    section("Memory", "memory", Asked::Always, memory::write),
    section("Persistence", "persistence", Asked::Always, persistence::write),
    section("Stats", "stats", Asked::Always, stats::write),
    section("Replication", "replication", Asked::Always, replication::write),
    section("CPU", "cpu", Asked::Always, cpu::write),
    section("Modules", "modules", Asked::Always, |_, _| {}),
    section("Commandstats", "commandstats", Asked::All, commands::write_calls),
    section("Errorstats", "errorstats", Asked::Always, commands::write_errors),
    section("Latencystats", "latencystats", Asked::All, commands::write_latency),
    section("Cluster", "cluster", Asked::Always, |subject, fields| {
        fields.add("cluster_enabled", u8::from(subject.server.identity.cluster));
    }),
    section("Keyspace", "keyspace", Asked::Always, keyspace::write),
    section("Advice", "advice", Asked::All, advice::write),
    section("Databases", "databases", Asked::Named, keyspace::write_load),
    section("Debug", "debug", Asked::Named, stats::write_debug),
];

/// Returns the sections selected by the case-insensitive `names`, or the default ones if there are none.
/// Unknown names are ignored.
fn chosen(names: &[&str]) -> impl Iterator<Item = &'static Section> {
    let named = |name: &str| names.iter().any(|given| given.eq_ignore_ascii_case(name));
    let default = names.is_empty() || named("default");
    let all = named("all") || named("everything");
    let wanted: Vec<bool> = SECTIONS
        .iter()
        .map(|section| {
            let as_modules = section.name == "modules" && named("module_list");
            (all && section.asked != Asked::Named)
                || named(section.name)
                || as_modules
                || (default && section.asked == Asked::Always)
        })
        .collect();
    SECTIONS.iter().zip(wanted).filter(|(_, wanted)| *wanted).map(|(section, _)| section)
}

/// Returns the fields of the named sections, or of the default ones.
pub fn fields(subject: &Subject<'_>, names: &[&str]) -> Vec<(String, String)> {
    let mut fields = Fields::default();
    for section in chosen(names) {
        (section.write)(subject, &mut fields);
    }
    let pairs = fields.into_pairs().into_iter();
    pairs.map(|(name, value)| (String::from_utf8_lossy(&name).into_owned(), value)).collect()
}

/// Like [`fields`], but formatted as the reply to INFO.
pub fn text(subject: &Subject<'_>, names: &[&str]) -> Vec<u8> {
    let mut text = Vec::new();
    for section in chosen(names) {
        if !text.is_empty() {
            text.extend_from_slice(b"\r\n");
        }
        text.extend_from_slice(format!("# {}\r\n", section.title).as_bytes());
        let mut fields = Fields::default();
        (section.write)(subject, &mut fields);
        for (name, value) in fields.into_pairs() {
            text.extend_from_slice(&name);
            text.extend_from_slice(format!(":{value}\r\n").as_bytes());
        }
    }
    text
}
