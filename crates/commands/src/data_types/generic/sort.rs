//! SORT and SORT_RO: sort a list, set or sorted set by its elements or by the values of other keys.

use std::borrow::Cow;
use std::cmp::Ordering;

use pycluster_protocol::{BeginSearch, Category, CommandError, FindKeys, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::{parse_score, truncate_at_nul};

use super::sort_elements::{Elements, read_elements};
use super::sort_options::{SortOptions, find_sort_keys, find_sort_ro_keys};
use super::sort_pattern::Pattern;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::data_types::list::store::store as store_list;
use crate::shared::string_value::{bytes_of, reply_string};

const INVALID_SCORE_ERROR: CommandError =
    CommandError::from_static("ERR One or more scores can't be converted into double");

/// SORT key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA] [STORE
/// destination]
fn sort(call: &mut Call<'_>) -> CommandResult {
    let options = SortOptions::parse(call, true)?;
    run_sort(call, options)
}

/// SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]
fn sort_ro(call: &mut Call<'_>) -> CommandResult {
    let options = SortOptions::parse(call, false)?;
    run_sort(call, options)
}

fn run_sort(call: &mut Call<'_>, mut options: SortOptions<'_>) -> CommandResult {
    let mut elements = Elements::default();
    let window = read_elements(call, &mut options, &mut elements)?;
    let mut sorted: Vec<&[u8]> = elements.iter().collect();
    if !options.unsorted {
        sort_elements(call, &options, &mut sorted)?;
    }
    let selected = &sorted[window];
    match options.store {
        Some(destination) => {
            let values = values_to_store(call, &options, selected);
            store_list(call, destination, &values, "sortstore")?;
            if options.is_nondeterministic() {
                replicate_stored(call, destination, &values);
            }
            Ok(())
        }
        None => {
            reply_sorted(call, &options, selected);
            Ok(())
        }
    }
}

/// Replicates the stored result as DEL and RPUSH, because SORT might produce a different result on a replica.
fn replicate_stored(call: &mut Call<'_>, destination: usize, values: &[Cow<'_, [u8]>]) {
    let key = call.args.get(destination);
    if call.dirty == 0 || !call.is_replicated {
        return;
    }
    call.replicate(&[b"DEL", key]);
    if !values.is_empty() {
        let mut args: Vec<&[u8]> = vec![b"RPUSH", key];
        args.extend(values.iter().map(|value| &**value));
        call.replicate(&args);
    }
}

/// Sorts numerically or lexicographically, by the elements themselves or by the BY pattern. The sort is
/// stable, except that numeric ties are broken by comparing the elements as strings.
fn sort_elements(
    call: &mut Call<'_>,
    options: &SortOptions<'_>,
    elements: &mut Vec<&[u8]>,
) -> Result<(), CommandError> {
    let apply_direction = |order: Ordering| if options.descending { order.reverse() } else { order };
    // Redis compares NUL-terminated strings unless it stores the result.
    let compare_strings = |one: &[u8], other: &[u8]| match options.store {
        Some(_) => one.cmp(other),
        None => truncate_at_nul(one).cmp(truncate_at_nul(other)),
    };
    match (options.alpha, options.by) {
        (true, None) => elements.sort_by(|one, other| apply_direction(compare_strings(one, other))),
        (true, Some(pattern)) => {
            let found: Vec<bool> =
                elements.iter().map(|element| pattern.read(&mut call.keys, element).is_some()).collect();
            // After the first pass no more keys can expire, so the values can be borrowed. Copying would be
            // costly: a value may be large and shared by many elements.
            let mut decorated = Vec::with_capacity(elements.len());
            for (element, found) in elements.iter().zip(found) {
                let value = if found { pattern.peek(&call.keys, element) } else { None };
                decorated.push((value.map(bytes_of), *element));
            }
            decorated.sort_by(|(one, _), (other, _)| {
                apply_direction(match (one, other) {
                    (Some(one), Some(other)) => compare_strings(one, other),
                    _ => one.is_some().cmp(&other.is_some()),
                })
            });
            elements.clear();
            elements.extend(decorated.iter().map(|(_, element)| *element));
        }
        (false, by) => {
            let mut decorated = Vec::with_capacity(elements.len());
            for element in elements.iter() {
                decorated.push((numeric_sort_key(call, by, element)?, *element));
            }
            decorated.sort_by(|(one, first), (other, second)| {
                apply_direction(
                    one.partial_cmp(other).unwrap_or(Ordering::Equal).then_with(|| first.cmp(second)),
                )
            });
            elements.clear();
            elements.extend(decorated.iter().map(|(_, element)| *element));
        }
    }
    Ok(())
}

/// Returns the numeric sort key of an element. It is never NaN.
fn numeric_sort_key(
    call: &mut Call<'_>,
    by: Option<Pattern<'_>>,
    element: &[u8],
) -> Result<f64, CommandError> {
    let number = |text: &[u8]| parse_score(truncate_at_nul(text)).ok_or(INVALID_SCORE_ERROR);
    match by {
        None => number(element),
        Some(pattern) => {
            pattern.read(&mut call.keys, element).map_or(Ok(0.0), |value| number(&bytes_of(value)))
        }
    }
}

fn reply_sorted(call: &mut Call<'_>, options: &SortOptions<'_>, elements: &[&[u8]]) {
    call.reply.array(elements.len() * options.get.len().max(1));
    for element in elements {
        if options.get.is_empty() {
            call.reply.bulk(element);
        }
        for pattern in &options.get {
            if *pattern == Pattern::Element {
                call.reply.bulk(element);
            } else if let Some(value) = pattern.read(&mut call.keys, element) {
                reply_string(call.reply, value);
            } else {
                call.reply.null();
            }
        }
    }
}

/// Returns the values that would be the reply without STORE. Missing values become empty strings.
fn values_to_store<'e>(
    call: &mut Call<'_>,
    options: &SortOptions<'_>,
    elements: &[&'e [u8]],
) -> Vec<Cow<'e, [u8]>> {
    if options.get.is_empty() {
        return elements.iter().map(|element| Cow::Borrowed(*element)).collect();
    }
    let mut values = Vec::with_capacity(elements.len() * options.get.len());
    for element in elements {
        for pattern in &options.get {
            values.push(match pattern {
                Pattern::Element => Cow::Borrowed(*element),
                pattern => {
                    let value = pattern.read(&mut call.keys, element);
                    Cow::Owned(value.map_or_else(Vec::new, |value| bytes_of(value).into_owned()))
                }
            });
        }
    }
    values
}

const SOURCE_KEY: KeySpec = KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS));
const PATTERN_KEYS: KeySpec = KeySpec {
    flags: KeyFlags::RO.union(KeyFlags::ACCESS),
    begin: BeginSearch::Unknown,
    find: FindKeys::Unknown,
    notes: Some("The keys that BY and GET read depend on the sorted elements."),
};
const DESTINATION_KEY: KeySpec = KeySpec {
    flags: KeyFlags::OW.union(KeyFlags::UPDATE),
    begin: BeginSearch::Unknown,
    find: FindKeys::Unknown,
    notes: Some("STORE can appear anywhere after the key."),
};
const CATEGORIES: Category =
    Category::SET.union(Category::SORTEDSET).union(Category::LIST).union(Category::DANGEROUS);

pub(super) const TABLE: &[Command] = &[
    Command::new("sort", -2, Group::Generic, sort)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .with_categories(CATEGORIES)
        .keys(&[SOURCE_KEY, PATTERN_KEYS, DESTINATION_KEY])
        .with_key_finder(find_sort_keys)
        .usage("key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA] [STORE destination]")
        .with_docs("1.0.0", "Sort a list, set or sorted set, and return or store the result."),
    Command::new("sort_ro", -2, Group::Generic, sort_ro)
        .flags(Flags::READONLY)
        .with_categories(CATEGORIES)
        .keys(&[SOURCE_KEY, PATTERN_KEYS])
        .with_key_finder(find_sort_ro_keys)
        .usage("key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]")
        .with_docs("7.0.0", "Sort a list, set or sorted set and return the result (read-only)."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    /// Returns the bulk strings of a reply.
    fn bulk_strings(reply: &str) -> Vec<&str> {
        let mut lines = reply.split("\r\n").filter(|line| !line.starts_with('*'));
        let mut bulk_strings = Vec::new();
        while let Some(head) = lines.next() {
            match head {
                "" => {}
                "$-1" => bulk_strings.push("nil"),
                head if head.starts_with('$') => bulk_strings.extend(lines.next()),
                other => bulk_strings.push(other),
            }
        }
        bulk_strings
    }

    fn expect(node: &mut Node, command: &str, sorted: &str) {
        let reply = node.run(command);
        assert_eq!(bulk_strings(&reply).join(" "), sorted, "{command}");
    }

    #[test]
    fn numeric_ties_are_broken_lexicographically() {
        let mut node = Node::standalone();
        node.run("RPUSH l 3 1 2 1.0 1 01");
        expect(&mut node, "SORT l", "01 1 1 1.0 2 3");
        expect(&mut node, "SORT l DESC", "3 2 1.0 1 1 01");
        expect(&mut node, "SORT l LIMIT -1 2", "01 1");
        expect(&mut node, "SORT l LIMIT 1 -2", "1 1 1.0 2 3");
        expect(&mut node, "SORT l LIMIT 99 99999999999", "");
        node.run("RPUSH l abc");
        expect(&mut node, "SORT l", "-ERR One or more scores can't be converted into double");
        expect(&mut node, "SORT l ALPHA DESC LIMIT 0 3", "abc 3 2");
    }

    #[test]
    fn by_and_get_patterns_read_other_keys() {
        let mut node = Node::standalone();
        node.run("RPUSH l a b c d");
        node.run("MSET w_a 2 w_b 1 w_d -1");
        node.run("HSET h_b f yes");
        expect(&mut node, "SORT l BY w_*", "d c b a");
        expect(&mut node, "SORT l BY w_* ALPHA", "c d b a");
        expect(&mut node, "SORT l BY w_* DESC GET # GET h_*->f LIMIT 0 2", "a nil b yes");
        expect(&mut node, "SORT l BY nosort DESC LIMIT 1 2 GET nothing GET #", "nil c nil b");
        expect(&mut node, "SORT l BY w_* ALPHA STORE l GET w_*", ":4");
        expect(&mut node, "LRANGE l 0 -1", " -1 1 2");
    }

    #[test]
    fn sort_store_overwrites_or_deletes_the_destination() {
        let mut node = Node::standalone();
        node.run("SADD s 5 b 3 a");
        node.expect(&[
            ("SET to 1", "+OK\r\n"),
            ("SORT s BY nosort DESC STORE to", ":4\r\n"),
            ("LRANGE to 0 1", "*2\r\n$1\r\nb\r\n$1\r\na\r\n"),
            ("OBJECT ENCODING to", "$8\r\nlistpack\r\n"),
            ("SORT missing STORE to", ":0\r\n"),
            ("EXISTS to", ":0\r\n"),
            ("SORT_RO s ALPHA STORE to", "-ERR syntax error\r\n"),
            ("CONFIG SET list-max-listpack-size 3", "+OK\r\n"),
            ("SORT s ALPHA STORE to", ":4\r\n"),
            ("OBJECT ENCODING to", "$9\r\nquicklist\r\n"),
            ("LINDEX to -1", "$1\r\nb\r\n"),
        ]);
        let long = "x".repeat(5000);
        node.run(&format!("SADD long {long} a"));
        node.expect(&[
            ("CONFIG SET list-max-listpack-size -2", "+OK\r\n"),
            ("SORT long ALPHA STORE to", ":2\r\n"),
            ("OBJECT ENCODING to", "$8\r\nlistpack\r\n"),
            ("LINDEX to 0", "$1\r\na\r\n"),
        ]);
    }
}
