//! The reply of `FT.INFO`. Clients rebuild schemas from it, so names, order and types follow Redis 8.

use crate::definition::{Definition, Field, FieldKind, VectorField};
use crate::index::{Failures, IndexStats};
use crate::text::Language;
use crate::{Protocol, Reply};

type Pairs = Vec<(&'static str, Reply)>;

pub fn info_reply(name: &[u8], definition: &Definition, stats: &IndexStats, protocol: Protocol) -> Reply {
    let options = definition.storage.reported_names().into_iter().map(Reply::Simple);
    let attributes = definition.fields.iter().map(|field| attribute(field, protocol));
    let mut pairs = vec![
        ("index_name", Reply::bulk(name)),
        ("index_options", Reply::Array(options.collect())),
        ("index_definition", index_definition(definition)),
        ("attributes", Reply::Array(attributes.collect())),
    ];
    pairs.extend(sizes(stats));
    pairs.extend([
        ("hash_indexing_failures", integer(stats.failures.count)),
        ("total_indexing_time", Reply::Double(0.0)),
        ("indexing", integer(stats.is_indexing.into())),
        ("percent_indexed", Reply::Double(if stats.is_indexing { stats.scanned_share } else { 1.0 })),
        ("number_of_uses", integer(0)),
        ("cleaning", integer(0)),
        ("gc_stats", zeros(&GC_STATS, &Reply::Double(0.0))),
        (
            "cursor_stats",
            zeros(&["global_idle", "global_total", "index_capacity", "index_total"], &integer(0)),
        ),
    ]);
    pairs.extend(definition.stopwords.as_deref().map(|words| ("stopwords_list", strings(words))));
    let mut index_errors = errors(&stats.failures);
    let status = match (stats.is_out_of_memory, stats.is_indexing) {
        (true, _) => "OOM failure",
        (false, true) => "in progress",
        (false, false) => "OK",
    };
    index_errors.push(("background indexing status", Reply::Simple(status)));
    let field_statistics = definition.fields.iter().enumerate().map(|(position, field)| {
        let failures = stats.field_failures.get(position).cloned().unwrap_or_default();
        map([names(field), vec![("Index Errors", map(errors(&failures)))]].concat())
    });
    pairs.extend([
        ("dialect_stats", zeros(&["dialect_1", "dialect_2", "dialect_3", "dialect_4"], &integer(0))),
        ("Index Errors", map(index_errors)),
        ("field statistics", Reply::Array(field_statistics.collect())),
    ]);
    map(pairs)
}

/// There is no garbage collector, but typed clients require these entries.
const GC_STATS: [&str; 7] = [
    "bytes_collected",
    "total_ms_run",
    "total_cycles",
    "average_cycle_time_ms",
    "last_run_time_ms",
    "gc_numeric_trees_missed",
    "gc_blocks_denied",
];

fn index_definition(definition: &Definition) -> Reply {
    let mut pairs = vec![
        ("key_type", Reply::Simple(definition.key_type.name())),
        ("prefixes", strings(&definition.prefixes)),
    ];
    pairs.extend(definition.filter.iter().map(|filter| ("filter", Reply::bulk(&filter.text))));
    if definition.language != Language::default() {
        pairs.push(("default_language", Reply::Simple(definition.language.name())));
    }
    pairs.extend(
        definition.language_field.iter().map(|source| ("language_field", Reply::bulk(&source.identifier))),
    );
    pairs.push(("default_score", Reply::Double(definition.default_score)));
    pairs
        .extend(definition.score_field.iter().map(|source| ("score_field", Reply::bulk(&source.identifier))));
    pairs.push((
        "indexes_all",
        Reply::Simple(if definition.indexes_all == Some(true) { "true" } else { "false" }),
    ));
    map(pairs)
}

fn names(field: &Field) -> Pairs {
    vec![("identifier", Reply::bulk(&field.source.identifier)), ("attribute", Reply::bulk(&field.name))]
}

fn attribute(field: &Field, protocol: Protocol) -> Reply {
    let mut pairs = names(field);
    pairs.push(("type", Reply::Simple(field.kind.name())));
    let mut pairs: Vec<_> = pairs.into_iter().map(|(name, value)| (Reply::Simple(name), value)).collect();
    match &field.kind {
        FieldKind::Text { weight, .. } => pairs.push((Reply::Simple("WEIGHT"), Reply::Double(*weight))),
        FieldKind::Tag { separator, .. } => {
            pairs.push((Reply::Simple("SEPARATOR"), Reply::bulk(separator.as_slice())))
        }
        FieldKind::Vector(vector) => pairs.extend(vector_attributes(vector)),
        FieldKind::Numeric | FieldKind::Geo => {}
    }
    let flags = field.flags().map(Reply::Simple);
    match protocol {
        Protocol::Resp2 => {
            Reply::Array(pairs.into_iter().flat_map(<[Reply; 2]>::from).chain(flags).collect())
        }
        Protocol::Resp3 => {
            pairs.push((Reply::Simple("flags"), Reply::Array(flags.collect())));
            Reply::Map(pairs)
        }
    }
}

/// Also reports `ef_runtime` and `epsilon`, which Redis omits, so that an import can recreate the field.
fn vector_attributes(vector: &VectorField) -> impl Iterator<Item = (Reply, Reply)> {
    let common = [
        ("algorithm", Reply::Simple(vector.algorithm_name())),
        ("data_type", Reply::Simple(vector.params.element_type.name())),
        ("dim", integer(vector.params.dimensions as u64)),
        ("distance_metric", Reply::Simple(vector.params.metric.name())),
    ];
    let specific = vector.graph_attributes().into_iter().map(|(name, value)| {
        let name = if name == "M" { name.to_owned() } else { name.to_ascii_lowercase() };
        (Reply::bulk(name), value.parse().map_or_else(|_| Reply::bulk(&value), Reply::Integer))
    });
    common.into_iter().map(|(name, value)| (Reply::Simple(name), value)).chain(specific)
}

fn sizes(stats: &IndexStats) -> Pairs {
    let megabytes = |bytes: u64| Reply::Double(bytes as f64 / f64::from(1 << 20));
    let ratio = |total: u64, count: u64| Reply::Double(total as f64 / count.max(1) as f64);
    let [inverted, vectors, positions, documents, sort_values, keys] = stats.sizes;
    vec![
        ("num_docs", integer(stats.documents)),
        ("max_doc_id", integer(stats.documents)),
        ("num_terms", integer(stats.terms)),
        ("num_records", integer(stats.postings)),
        ("inverted_sz_mb", megabytes(inverted)),
        ("vector_index_sz_mb", megabytes(vectors)),
        ("total_inverted_index_blocks", integer(0)),
        ("offset_vectors_sz_mb", megabytes(positions)),
        ("doc_table_size_mb", megabytes(documents)),
        ("sortable_values_size_mb", megabytes(sort_values)),
        ("key_table_size_mb", megabytes(keys)),
        ("tag_overhead_sz_mb", megabytes(0)),
        ("text_overhead_sz_mb", megabytes(0)),
        ("total_index_memory_sz_mb", megabytes(stats.sizes.into_iter().fold(0, u64::saturating_add))),
        ("geoshapes_sz_mb", megabytes(0)),
        ("records_per_doc_avg", ratio(stats.postings, stats.documents)),
        ("bytes_per_record_avg", ratio(inverted, stats.postings)),
        ("offsets_per_term_avg", ratio(stats.occurrences, stats.postings)),
        ("offset_bits_per_record_avg", ratio(positions.saturating_mul(8), stats.occurrences)),
    ]
}

fn errors(failures: &Failures) -> Pairs {
    let text = |text: &str| Reply::bulk(if failures.count == 0 { "N/A" } else { text });
    vec![
        ("indexing failures", integer(failures.count)),
        ("last indexing error", text(&failures.last_error)),
        ("last indexing error key", text(&failures.last_key)),
    ]
}

fn map(pairs: Pairs) -> Reply {
    Reply::Map(pairs.into_iter().map(|(name, value)| (Reply::Simple(name), value)).collect())
}

fn zeros(names: &[&'static str], zero: &Reply) -> Reply {
    map(names.iter().map(|&name| (name, zero.clone())).collect())
}

fn strings(items: &[Vec<u8>]) -> Reply {
    Reply::Array(items.iter().map(Reply::bulk).collect())
}

fn integer(count: u64) -> Reply {
    Reply::Integer(count.try_into().unwrap_or(i64::MAX))
}
