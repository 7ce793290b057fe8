//! Combines the named values that each shard reports, for INFO and for memcached's `stats`.

use std::collections::HashMap;

/// The names and values of one shard, in its order.
pub(crate) type Fields<'a> = Vec<(&'a str, &'a str)>;
/// Returns the number in the merged field with a given name.
pub(crate) type Lookup<'a> = &'a dyn Fn(&str) -> f64;

/// How the values of a field are combined. If a rule needs numbers and gets other text, the first value remains.
#[derive(Clone, Copy)]
pub(crate) enum Rule {
    First,
    Sum,
    /// The sum of limits, where 0 means no limit.
    SumOfLimits,
    Min,
    Max,
    Mean,
    /// The mean, weighted by the field with this name.
    MeanBy(&'static str),
    /// The value that comes last in this list.
    Worst(&'static [&'static str]),
    /// The event with the lowest age, from values that start with `age=`.
    Latest,
    /// A function of the other merged fields.
    Derived(fn(Lookup<'_>) -> f64),
    /// A list of `name=value`, with a rule for each name.
    List(fn(&str) -> Rule),
    /// A list of `bound=count`, in ascending order.
    Histogram,
}

/// Returns the fields that any shard has, each combined by its rule.
pub(crate) fn merge(shards: &[Fields<'_>], rule_of: &dyn Fn(&str) -> Rule) -> Vec<(String, String)> {
    if let [only] = shards {
        return only.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    }
    let tables: Vec<HashMap<_, _>> = shards.iter().map(|fields| fields.iter().copied().collect()).collect();
    let (mut merged, mut derived) = (Vec::new(), Vec::new());
    for (name, first) in union(shards) {
        let rule = rule_of(name);
        if let Rule::Derived(formula) = rule {
            derived.push((merged.len(), formula));
        }
        merged.push((name.to_owned(), combine(rule, name, &tables).unwrap_or_else(|| first.to_owned())));
    }
    for (index, formula) in derived {
        let lookup = |name: &str| {
            merged.iter().find(|field| field.0 == name).and_then(|field| field.1.parse().ok()).unwrap_or(0.0)
        };
        let value = format_like(formula(&lookup), &merged[index].1);
        merged[index].1 = value;
    }
    merged
}

/// Sorts fields whose names differ only in a number.
pub(crate) fn sort_by_number(fields: &mut [(String, String)]) {
    fields.sort_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
}

/// Returns the first shard's fields. A field that only a later shard has follows the same field as in that shard.
fn union<'a>(shards: &[Fields<'a>]) -> Fields<'a> {
    let (mut ranks, mut ranked) = (HashMap::new(), Vec::new());
    for (shard, fields) in shards.iter().enumerate() {
        let mut rank = 0;
        for (name, value) in fields {
            match ranks.get(name) {
                // A name can repeat within a shard, as `module` does.
                Some(known) if shard > 0 => rank = *known,
                _ => {
                    rank += usize::from(shard == 0);
                    ranks.insert(*name, rank);
                    ranked.push((rank, (*name, *value)));
                }
            }
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, field)| field).collect()
}

/// Returns the combined value of the field `name`, or `None` if the first value remains.
fn combine(rule: Rule, name: &str, tables: &[HashMap<&str, &str>]) -> Option<String> {
    let values: Vec<&str> = tables.iter().filter_map(|table| table.get(name).copied()).collect();
    let numbers = || values.iter().map(|value| value.parse::<f64>().ok()).collect::<Option<Vec<_>>>();
    let by_number = |a: &(f64, &&str), b: &(f64, &&str)| a.0.total_cmp(&b.0);
    let first = *values.first()?;
    Some(match rule {
        Rule::First | Rule::Derived(_) => return None,
        Rule::SumOfLimits if values.contains(&"0") => "0".to_owned(),
        Rule::Sum | Rule::SumOfLimits => {
            match values.iter().map(|value| value.parse::<i128>().ok()).sum::<Option<i128>>() {
                Some(sum) => sum.to_string(),
                None => format_like(numbers()?.iter().sum(), first),
            }
        }
        Rule::Min => (*numbers()?.into_iter().zip(&values).min_by(by_number)?.1).to_owned(),
        Rule::Max => (*numbers()?.into_iter().zip(&values).max_by(by_number)?.1).to_owned(),
        Rule::Mean => format_like(numbers()?.iter().sum::<f64>() / values.len() as f64, first),
        Rule::MeanBy(weight_name) => {
            let number = |table: &HashMap<&str, &str>, name: &str| table.get(name)?.parse::<f64>().ok();
            let pairs = tables.iter().filter_map(|table| number(table, name).zip(number(table, weight_name)));
            let (sum, weights) = pairs
                .fold((0.0, 0.0), |(sum, weights), (value, weight)| (sum + value * weight, weights + weight));
            (weights > 0.0).then(|| format_like(sum / weights, first))?
        }
        Rule::Worst(order) => (*order.iter().rfind(|state| values.contains(state))?).to_owned(),
        Rule::Latest => {
            let age = |value: &str| value.strip_prefix("age=")?.split(',').next()?.parse::<u64>().ok();
            values.iter().copied().min_by_key(|value| age(value))?.to_owned()
        }
        Rule::List(rule_of) => format_list(&merge_lists(&values, rule_of)),
        Rule::Histogram => {
            let mut buckets = merge_lists(&values, |_| Rule::Sum);
            sort_by_number(&mut buckets);
            format_list(&buckets)
        }
    })
}

fn merge_lists(lists: &[&str], rule_of: fn(&str) -> Rule) -> Vec<(String, String)> {
    let items: Vec<Fields<'_>> =
        lists.iter().map(|list| list.split(',').filter_map(|item| item.split_once('=')).collect()).collect();
    merge(&items, &rule_of)
}

fn format_list(items: &[(String, String)]) -> String {
    items.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
}

/// Formats `number` with the decimal places and the percent sign of `model`.
fn format_like(number: f64, model: &str) -> String {
    let digits = model.trim_end_matches('%');
    let places = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    format!("{number:.places$}{}", &model[digits.len()..])
}
