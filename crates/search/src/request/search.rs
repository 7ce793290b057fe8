//! `FT.SEARCH`.

use super::loader::{Field, Loader, Selection, Shard};
use super::markup::Markup;
use super::options::Query;
use super::stored::{Location, Stored};
use super::{Partial, replies};
use crate::pipeline::order::{self, SortKey, Top};
use crate::pipeline::value::format_significant;
use crate::pipeline::{Meter, NameCount, PROPERTIES_MAX, Row, Table, Value, parse_limit};
use crate::{Arguments, Error, Protocol, Reply, Result};

/// The largest offset, and the largest count, of `LIMIT`.
const LIMIT_MAX: usize = 1_000_000;

/// A row holds the fields of `RETURN`, followed by the value that it is sorted by.
#[derive(Default)]
pub(super) struct Search {
    has_no_content: bool,
    with_scores: bool,
    with_sort_keys: bool,
    /// The fields of `RETURN`; empty to return the entire document.
    fields: Vec<Vec<u8>>,
    /// The names of `fields` in the reply.
    names: Vec<Vec<u8>>,
    name_count: NameCount,
    markup: Markup,
    sort_by: Option<Vec<u8>>,
    is_descending: bool,
    offset: usize,
    count: usize,
}

impl Search {
    pub(super) fn parse(args: &mut Arguments, query: &mut Query) -> Result<Self> {
        let mut search = Self { count: 10, is_descending: true, ..Self::default() };
        while !args.is_empty() {
            if args.eat("LIMIT") {
                (search.offset, search.count) = parse_limit(args)?;
            } else if args.eat("RETURN") {
                search.parse_return(args.counted("RETURN")?)?;
            } else if args.eat("SORTBY") {
                let property = args.bytes("SORTBY")?;
                if search.sort_by.replace(property.strip_prefix(b"@").unwrap_or(property).to_vec()).is_some()
                {
                    return Err(Error::invalid(
                        "FT.SEARCH accepts one SORTBY: use FT.AGGREGATE for several keys",
                    ));
                }
                search.is_descending = !args.eat("ASC") && args.eat("DESC");
            } else if args.eat("NOCONTENT") {
                search.has_no_content = true;
            } else if args.eat("WITHSCORES") {
                search.with_scores = true;
            } else if args.eat("WITHSORTKEYS") {
                search.with_sort_keys = true;
            } else if !search.markup.eat_option(args)?
                && !query.eat_option(args)?
                && !query.eat_search_filter(args)?
            {
                return Err(args.unknown());
            }
        }
        if search.offset.max(search.count) > LIMIT_MAX {
            return Err(Error::invalid(format!(
                "LIMIT exceeds maximum of {LIMIT_MAX}: use FT.AGGREGATE with a cursor"
            )));
        }
        if search.has_no_content {
            (search.fields, search.names, search.markup) = Default::default();
        }
        query.options.needs_scores = search.count > 0 && (search.with_scores || search.sort_by.is_none());
        Ok(search)
    }

    fn parse_return(&mut self, fields: &[&[u8]]) -> Result<()> {
        self.has_no_content |= fields.is_empty();
        let mut fields = Arguments::new(fields);
        for _ in 0..=PROPERTIES_MAX {
            if fields.is_empty() {
                return Ok(());
            }
            let field = fields.bytes("RETURN")?;
            let name = if fields.eat("AS") { fields.bytes("AS")? } else { field };
            self.name_count.add(name)?;
            if self.names.len() == PROPERTIES_MAX {
                break;
            }
            if !self.names.iter().any(|known| known == name) {
                self.fields.push(field.to_vec());
                self.names.push(name.to_vec());
            }
        }
        Err(Error::invalid(format!("RETURN may have at most {PROPERTIES_MAX} fields")))
    }

    pub(super) fn run(&self, query: &Query, shard: Shard, meter: &mut Meter) -> Result<Partial> {
        let loader = Loader::evaluate(shard, &query.text, &query.options, meter)?;
        let sort_field = self.sort_field(&loader)?;
        let mut content = self.content(&loader, meter)?;
        let mut marker = self.markup.prepare(query, shard, &self.fields, meter)?;
        if query.omits_content {
            (content, marker) = (Selection::default(), None);
        }
        let mut partial = loader.partial();
        if self.count == 0 {
            return Ok(partial);
        }
        // The merge selects the k nearest before it sorts, so it needs all of them for another order or for
        // their highest score.
        let is_nearest_first =
            self.sort_by.is_none() || (!self.is_descending && loader.is_knn_distance(&sort_field));
        let needs_all = partial.nearest.is_some() && (!is_nearest_first || query.normalizes_scores());
        let count = if needs_all { usize::MAX } else { self.offset + self.count };
        let mut top = Top::new(count, |left: &(Value, usize), right: &(Value, usize)| {
            order::compare(&left.0, &right.0, self.is_descending)
                .then_with(|| loader.position(left.1).compare(loader.position(right.1)))
        });
        for hit in loader.contenders(&sort_field, self.is_descending, count, meter)? {
            let value = loader.value(hit, &sort_field, meter)?;
            meter.allocate(value.memory_bytes())?;
            top.push((value, hit), |(value, _)| meter.release(value.memory_bytes()));
        }
        let selected = top.into_sorted(meter.budget)?;
        partial.rows.reserve_exact(selected.len());
        for (sort_value, hit) in selected {
            let mut values = Loader::empty_values(self.fields.len() + 1, meter)?;
            values[self.fields.len()] = sort_value;
            let mut row = loader.row(hit, values, &content, meter)?;
            if let Some(marker) = &marker {
                marker.mark(&loader, hit, &mut row, meter)?;
            }
            partial.rows.push(row);
        }
        Ok(partial)
    }

    fn sort_field<'a>(&'a self, loader: &Loader<'a>) -> Result<Field<'a>> {
        match &self.sort_by {
            Some(name) => loader.property(name, true),
            None if loader.nearest().is_some() => Ok(Field::Absent),
            None => Ok(Field::Score),
        }
    }

    fn content<'a>(&'a self, loader: &'a Loader<'a>, meter: &mut Meter) -> Result<Selection<'a>> {
        let mut selection = Selection::default();
        for (column, name) in self.fields.iter().enumerate() {
            selection.columns.push((column, loader.field(name, false, meter)?));
        }
        if self.fields.is_empty() && !self.has_no_content {
            selection.named = loader.distances().collect();
            // A hash contains its sort field anyway.
            if let Some(name) = &self.sort_by
                && let field @ Field::Stored(Stored { location: Location::Json(_), .. }) =
                    loader.field(name, false, meter)?
            {
                selection.named.push((name, field));
            }
            selection.loads_all = true;
        }
        Ok(selection)
    }

    /// Returns the offset and the count of `LIMIT`, if the rows have content.
    pub(super) fn page(&self) -> Option<(usize, usize)> {
        (!self.has_no_content).then_some((self.offset, self.count))
    }

    pub(super) fn returns(&self, field: &[u8]) -> bool {
        self.fields.iter().any(|other| other == field)
    }

    pub(super) fn is_content(&self, column: usize) -> bool {
        column < self.fields.len()
    }

    pub(super) fn select_page(&self, partials: Vec<Partial>, meter: &mut Meter) -> Result<Table> {
        let mut table = Partial::combine(partials, self.fields.len() + 1, meter)?;
        let key = SortKey { column: self.fields.len(), is_descending: self.is_descending };
        table.sort(&[key], self.offset + self.count, meter)?;
        table.rows.drain(..self.offset.min(table.rows.len()));
        Ok(table)
    }

    pub(super) fn merge(
        &self,
        partials: Vec<Partial>,
        score_divisor: f64,
        protocol: Protocol,
        meter: &mut Meter,
    ) -> Result<Reply> {
        let Table { total, rows } = self.select_page(partials, meter)?;
        replies::allocate_names(&self.names, rows.len(), meter)?;
        let mut results = Vec::with_capacity(2 * rows.len() + 1);
        for mut row in rows {
            row.score /= score_divisor;
            let parts = self.result_parts(row).into_iter().filter_map(|(name, part)| Some((name, part?)));
            match protocol {
                Protocol::Resp2 => results.extend(parts.map(|(_, part)| part)),
                Protocol::Resp3 => {
                    let parts = parts.chain([("values", Reply::Array(Vec::new()))]);
                    results.push(Reply::Map(parts.map(|(name, part)| (Reply::Simple(name), part)).collect()));
                }
            }
        }
        Ok(replies::envelope(total, results, protocol))
    }

    fn result_parts(&self, mut row: Row) -> [(&'static str, Option<Reply>); 4] {
        let sort_key = |value: &Value| match value.operand() {
            _ if self.sort_by.is_none() => Reply::Null,
            Value::Number(number) => {
                Reply::Bulk(format!("#{}", format_significant(*number, 17)).into_bytes())
            }
            Value::Text(text) => Reply::Bulk([b"$", text.as_slice()].concat()),
            _ => Reply::Null,
        };
        [
            ("id", Some(Reply::Bulk(std::mem::take(&mut row.key)))),
            ("score", self.with_scores.then_some(Reply::Double(row.score))),
            ("sortkey", self.with_sort_keys.then(|| sort_key(&row.values[self.fields.len()]))),
            ("extra_attributes", (!self.has_no_content).then(|| replies::properties(&self.names, row))),
        ]
    }
}
