//! INFO keyspace.

use super::InfoContext;
use super::fields::Fields;

/// INFO databases: the number of commands per database. This section is specific to pycluster.
pub(super) fn write_database_commands(subject: &InfoContext<'_>, fields: &mut Fields) {
    for (index, count) in subject.server.monitoring.stats.commands_by_database.iter().enumerate() {
        if *count > 0 {
            fields.add(format!("db{index}_commands"), count);
        }
    }
}

pub(super) fn write(subject: &InfoContext<'_>, fields: &mut Fields) {
    for index in subject.keyspace.database_numbers() {
        let database = subject.keyspace.database(index);
        if database.is_empty() {
            continue;
        }
        let now_ms = subject.server.now.unix_ms();
        fields.add(
            format!("db{index}"),
            format_args!(
                "keys={},expires={},avg_ttl={},keys_with_volatile_items={}",
                database.len(),
                database.volatile_len(),
                database.sample_ttls(now_ms).average_ms,
                database.field_expiries_len(),
            ),
        );
    }
}
