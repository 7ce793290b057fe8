//! The reply shapes that the query commands share.

use crate::pipeline::{Meter, Row, Value, property_bytes};
use crate::{Protocol, Reply, Result};

pub(crate) fn count(count: usize) -> Reply {
    Reply::Integer(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Returns the reply of `FT.SEARCH` or `FT.AGGREGATE` around its `results`.
pub(crate) fn envelope(total: usize, mut results: Vec<Reply>, protocol: Protocol) -> Reply {
    match protocol {
        Protocol::Resp2 => {
            results.insert(0, count(total));
            Reply::Array(results)
        }
        Protocol::Resp3 => Reply::Map(vec![
            (Reply::Simple("attributes"), Reply::Array(Vec::new())),
            (Reply::Simple("format"), Reply::Simple("STRING")),
            (Reply::Simple("results"), Reply::Array(results)),
            (Reply::Simple("total_results"), count(total)),
            (Reply::Simple("warning"), Reply::Array(Vec::new())),
        ]),
    }
}

/// Returns the reply of `FT.AGGREGATE`, or one batch of a cursor.
pub(crate) fn aggregate(total: usize, names: &[Vec<u8>], rows: Vec<Row>, protocol: Protocol) -> Reply {
    let result = |row| match protocol {
        Protocol::Resp2 => properties(names, row),
        Protocol::Resp3 => Reply::Map(vec![
            (Reply::Simple("extra_attributes"), properties(names, row)),
            (Reply::Simple("values"), Reply::Array(Vec::new())),
        ]),
    };
    envelope(total, rows.into_iter().map(result).collect(), protocol)
}

/// Returns the properties of a row as a map. `names` are the names of its columns.
pub(crate) fn properties(names: &[Vec<u8>], row: Row) -> Reply {
    let is_present = |value: &Value| !matches!(value, Value::Missing);
    let named = row.named.into_iter().filter(|(_, value)| is_present(value));
    let columns = names.iter().zip(row.values).filter(|(_, value)| is_present(value));
    let all = named.chain(columns.map(|(name, value)| (name.clone(), value)));
    Reply::Map(all.map(|(name, value)| (Reply::Bulk(name), value.into_reply())).collect())
}

/// Accounts for the column names, which a reply repeats in each of its rows.
pub(crate) fn allocate_names(names: &[Vec<u8>], row_count: usize, meter: &mut Meter) -> Result<()> {
    meter.allocate(names_bytes(names).saturating_mul(row_count))
}

pub(crate) fn names_bytes(names: &[Vec<u8>]) -> usize {
    names.iter().map(|name| property_bytes(name, &Value::Missing)).sum()
}
