//! The Modules section of INFO.

use pycluster_search::Index;
use pycluster_store::rdb::crc64::Crc64;
use pycluster_store::search::BackfillCause;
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
    fields.add(
        "search_restored_vectors",
        indexes.iter().map(|live| live.index.restored_vector_count()).sum::<usize>(),
    );
    fields.add("search_reserved_memory", context.keyspace.rebuild_reserve_bytes());
    fields.add("search_used_memory_indexes", built.map(Index::memory_bytes).sum::<usize>());
    // The checksum identifies an index across nodes. Its name could be long and binary.
    for (number, live) in indexes.iter().filter(|live| live.is_backfilling()).enumerate() {
        let (id, percent) = (Crc64::of(&live.name) >> 32, live.stats().scanned_percent());
        let is_rebuild = u8::from(live.backfill_cause() == Some(BackfillCause::ReplacedKeys));
        fields.add(
            format!("search_backfill{number}"),
            format!("id={id},percent={percent},slices={},rebuild={is_rebuild}", live.backfill_slices()),
        );
    }
}
