//! Finds the database that SELECT, MOVE or COPY names, before the command runs.

use pycluster_resp::{Args, parse_i64};

use super::CommandSpec;

/// Returns the database that a SELECT switches to. Returns `None` for other commands, and if the number is
/// not below `db_count`.
pub fn selected_database(spec: &CommandSpec, args: Args<'_>, db_count: usize) -> Option<usize> {
    if spec.name == "select" { parse_database(args, 1, db_count) } else { None }
}

/// Returns the database that a MOVE or a COPY with the DB option writes to, and the index of the key that it
/// writes. Returns `None` for other commands, and if the number is not below `db_count`.
pub fn destination_database(spec: &CommandSpec, args: Args<'_>, db_count: usize) -> Option<(usize, usize)> {
    let (db_index, key_index) = match spec.name {
        "move" => (2, 1),
        // The last DB option applies.
        "copy" => ((4..args.len()).rfind(|index| args.get(index - 1).eq_ignore_ascii_case(b"DB"))?, 2),
        _ => return None,
    };
    Some((parse_database(args, db_index, db_count)?, key_index))
}

fn parse_database(args: Args<'_>, index: usize, db_count: usize) -> Option<usize> {
    parse_i64(args.get(index)).and_then(|db| usize::try_from(db).ok()).filter(|db| *db < db_count)
}
