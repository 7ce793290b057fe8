//! INFO: a node's state and statistics, in sections of named fields.

mod advice;
mod clients;
mod commands;
mod cpu;
mod fields;
mod keyspace;
mod memory;
mod modules;
mod persistence;
mod replication;
mod server;
mod stats;

use pycluster_store::keyspace::Keyspace;

use crate::clients::Session;
use crate::server::Server;
use fields::Fields;

/// The state from which INFO fields are read.
pub struct InfoContext<'a> {
    pub keyspace: &'a Keyspace,
    pub server: &'a Server,
    /// The client that sent INFO. It is checked out of the client table while its command runs.
    pub session: Option<&'a Session>,
}

/// Which INFO arguments select a section, in addition to its own name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SectionInclusion {
    /// No arguments, `default` and `all`.
    ByDefault,
    /// Only `all`.
    WithAll,
    /// None: the section must be named.
    OnlyByName,
}

struct Section {
    /// The lowercase name that selects the section.
    name: &'static str,
    title: &'static str,
    inclusion: SectionInclusion,
    write: fn(&InfoContext<'_>, &mut Fields),
}

const fn section(
    title: &'static str,
    name: &'static str,
    inclusion: SectionInclusion,
    write: fn(&InfoContext<'_>, &mut Fields),
) -> Section {
    Section { name, title, inclusion, write }
}

/// All sections in Valkey's order, which is used regardless of the order of the arguments.
const SECTIONS: &[Section] = &[
    section("Server", "server", SectionInclusion::ByDefault, server::write),
    section("Clients", "clients", SectionInclusion::ByDefault, clients::write),
    section("Memory", "memory", SectionInclusion::ByDefault, memory::write),
    section("Persistence", "persistence", SectionInclusion::ByDefault, persistence::write),
    section("Stats", "stats", SectionInclusion::ByDefault, stats::write),
    section("Replication", "replication", SectionInclusion::ByDefault, replication::write),
    section("CPU", "cpu", SectionInclusion::ByDefault, cpu::write),
    section("Modules", "modules", SectionInclusion::ByDefault, modules::write),
    section("Commandstats", "commandstats", SectionInclusion::WithAll, commands::write_commandstats),
    section("Errorstats", "errorstats", SectionInclusion::ByDefault, commands::write_errorstats),
    section("Latencystats", "latencystats", SectionInclusion::WithAll, commands::write_latencystats),
    section("Cluster", "cluster", SectionInclusion::ByDefault, |context, fields| {
        fields.add("cluster_enabled", u8::from(context.server.identity.cluster));
    }),
    section("Keyspace", "keyspace", SectionInclusion::ByDefault, keyspace::write),
    section("Advice", "advice", SectionInclusion::WithAll, advice::write),
    section("Databases", "databases", SectionInclusion::OnlyByName, keyspace::write_database_commands),
    section("Debug", "debug", SectionInclusion::OnlyByName, stats::write_debug),
];

/// Returns the sections selected by the case-insensitive `names`, or the default ones if there are none.
/// Unknown names are ignored.
fn selected_sections(names: &[&str]) -> impl Iterator<Item = &'static Section> {
    let named = |name: &str| names.iter().any(|given| given.eq_ignore_ascii_case(name));
    let default = names.is_empty() || named("default");
    let all = named("all") || named("everything");
    let wanted: Vec<bool> = SECTIONS
        .iter()
        .map(|section| {
            let as_modules = section.name == "modules" && named("module_list");
            (all && section.inclusion != SectionInclusion::OnlyByName)
                || named(section.name)
                || as_modules
                || (default && section.inclusion == SectionInclusion::ByDefault)
        })
        .collect();
    SECTIONS.iter().zip(wanted).filter(|(_, wanted)| *wanted).map(|(section, _)| section)
}

/// Returns the fields of the named sections, or of the default ones.
pub fn collect_fields(context: &InfoContext<'_>, names: &[&str]) -> Vec<(String, String)> {
    let mut fields = Fields::default();
    for section in selected_sections(names) {
        (section.write)(context, &mut fields);
    }
    let pairs = fields.into_pairs().into_iter();
    pairs.map(|(name, value)| (String::from_utf8_lossy(&name).into_owned(), value)).collect()
}

/// Like [`fields`], but formatted as the reply to INFO.
pub fn format_info(context: &InfoContext<'_>, names: &[&str]) -> Vec<u8> {
    let mut text = Vec::new();
    for section in selected_sections(names) {
        if !text.is_empty() {
            text.extend_from_slice(b"\r\n");
        }
        text.extend_from_slice(format!("# {}\r\n", section.title).as_bytes());
        let mut fields = Fields::default();
        (section.write)(context, &mut fields);
        for (name, value) in fields.into_pairs() {
            text.extend_from_slice(&name);
            text.extend_from_slice(format!(":{value}\r\n").as_bytes());
        }
    }
    text
}
