//! The Modules section of INFO.

use pycluster_search::Index;
use pycluster_system::version::MODULES;

use super::{Fields, InfoContext};

pub(super) fn write(context: &InfoContext<'_>, fields: &mut Fields) {
    for (name, version) in MODULES {
        fields.add(
            "module",
            format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]"),
        );
    }
    let indexes = context.keyspace.search.indexes();
    let built = indexes.iter().flat_map(|live| live.previous().into_iter().chain([&live.index]));
    fields.add("search_number_of_indexes", indexes.len());
    fields.add("search_indexes_backfilling", indexes.iter().filter(|live| live.is_backfilling()).count());
    fields.add("search_used_memory_indexes", built.map(Index::memory_bytes).sum::<usize>());
}
