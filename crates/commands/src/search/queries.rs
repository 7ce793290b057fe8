//! The commands that query an index.

use pycluster_protocol::{CommandError, Flags};
use pycluster_search::{self as search, Arguments, Request};

use super::{local, route, row};
use crate::Command;
use crate::call::{Call, CommandResult};

/// FT.SEARCH, FT.AGGREGATE, FT.HYBRID and FT.PROFILE
fn query(call: &mut Call<'_>, command: search::Command) -> CommandResult {
    let (name, protocol) = (call.args.get(1), local::protocol(call));
    check_index_access(call)?;
    let request = parse_request(call, command, &[])?;
    if local::must_wait(call, name)? {
        return Ok(());
    }
    let mut budget = local::budget(call, request.timeout());
    let partials = request.collect(&mut budget, |options| -> Result<_, CommandError> {
        let extended = if options.is_empty() { None } else { Some(parse_request(call, command, options)?) };
        Ok(vec![local::run_request(call, name, extended.as_ref().unwrap_or(&request), protocol)?])
    })?;
    local::write_output(call, name, request.merge(partials, protocol, &mut budget)?)
}

/// Parses the running command with further `options`, and gives it the synonyms of its index.
pub(super) fn parse_request(
    call: &Call<'_>,
    command: search::Command,
    options: &[Vec<u8>],
) -> Result<Request, CommandError> {
    let mut args: Vec<&[u8]> = call.args.iter_from(2).collect();
    args.extend(options.iter().map(Vec::as_slice));
    let synonyms = call.keys.keyspace.search.catalog().synonyms(call.args.get(1));
    Ok(Request::parse(command, &args)?.with_synonyms(synonyms))
}

/// FT.SYNDUMP index
fn synonyms(call: &mut Call<'_>) -> CommandResult {
    check_index_access(call)?;
    let reply = call.keys.keyspace.search.catalog().synonyms(call.args.get(1)).to_reply();
    local::write_reply(call, &reply);
    Ok(())
}

/// FT.TAGVALS index field
fn tag_values(call: &mut Call<'_>) -> CommandResult {
    let name = call.args.get(1);
    check_index_access(call)?;
    if !local::must_wait(call, name)? {
        let values = local::tag_values(call, name, call.args.get(2))?;
        call.reply.set(values.len());
        values.iter().for_each(|value| call.reply.bulk(value));
    }
    Ok(())
}

/// FT.EXPLAIN and FT.EXPLAINCLI index query [PARAMS ...] [DIALECT dialect]
fn explain(call: &mut Call<'_>) -> CommandResult {
    check_index_access(call)?;
    let request = parse_request(call, search::Command::Search, &[])?;
    let plan = request.explain(&call.keys.keyspace.search.index(call.args.get(1))?.index)?;
    if call.spec.name == "ft.explain" {
        call.reply.bulk(plan.as_bytes());
    } else {
        call.reply.array(plan.split('\n').count());
        plan.split('\n').for_each(|line| call.reply.bulk(line.as_bytes()));
    }
    Ok(())
}

/// FT.CURSOR <READ | DEL> index cursor [COUNT count]
fn cursor(call: &mut Call<'_>) -> CommandResult {
    check_cursor_access(call)?;
    use_cursor(call)
}

/// Checks the user's permissions for `FT.CURSOR`, because they may have changed since the query.
pub(super) fn check_cursor_access(call: &Call<'_>) -> CommandResult {
    local::check_access(call, call.keys.keyspace.search.catalog().resolve(call.args.get(2))?.1)
}

/// Runs `FT.CURSOR` after the permission check.
pub(super) fn use_cursor(call: &mut Call<'_>) -> CommandResult {
    let args: Vec<&[u8]> = call.args.iter_from(1).collect();
    let mut args = Arguments::new(&args);
    let is_read = args.eat("READ");
    if !is_read && !args.eat("DEL") {
        return Err(CommandError::unknown_subcommand("ft.cursor", call.args.get(1)));
    }
    let (name, id) = (args.bytes("the index")?, args.parse("the cursor")?);
    let count = (is_read && args.eat("COUNT")).then(|| args.parse("COUNT")).transpose()?;
    if !args.is_empty() {
        return Err(args.unknown().into());
    }
    let protocol = local::protocol(call);
    let (cursors, user) = (&mut call.keys.keyspace.search.cursors, call.session.user.name());
    let reply = if is_read {
        cursors.read(name, user, id, count, protocol, call.now.unix_ms())?
    } else {
        cursors.delete(name, user, id)?;
        search::Reply::Simple("OK")
    };
    local::write_reply(call, &reply);
    Ok(())
}

fn check_index_access(call: &Call<'_>) -> CommandResult {
    local::check_access(call, call.keys.keyspace.search.catalog().resolve(call.args.get(1))?.1)
}

pub(super) const TABLE: &[Command] = &[
    row("ft.search", -3, Flags::READONLY, |call| route(call, |call| query(call, search::Command::Search)))
        .usage(
            "index query [NOCONTENT] [SORTBY field [ASC | DESC]] [LIMIT offset count] [option [option ...]]",
        )
        .with_docs("8.0.0", "Return the documents that match a query."),
    row("ft.aggregate", -3, Flags::READONLY, |call| {
        route(call, |call| query(call, search::Command::Aggregate))
    })
    .usage("index query [step [step ...]]")
    .with_docs("8.0.0", "Group, transform and sort the documents that match a query."),
    row("ft.hybrid", -7, Flags::READONLY, |call| route(call, |call| query(call, search::Command::Hybrid)))
        .usage("index SEARCH query VSIM field vector [option [option ...]]")
        .with_docs("8.4.0", "Combine the rankings of a text query and a vector query."),
    row("ft.profile", -5, Flags::READONLY, |call| route(call, |call| query(call, search::Command::Profile)))
        .usage("index <SEARCH | AGGREGATE | HYBRID> [LIMITED] QUERY query [option [option ...]]")
        .with_docs("8.0.0", "Run a query, and also return the time that each shard has spent on it."),
    row("ft.syndump", 2, Flags::READONLY, |call| route(call, synonyms))
        .usage("index")
        .with_docs("8.0.0", "Return the synonyms of a search index, each with its groups."),
    row("ft.tagvals", 3, Flags::READONLY, |call| route(call, tag_values))
        .usage("index field")
        .with_docs("8.0.0", "Return the distinct values of a tag field."),
    row("ft.explain", -3, Flags::READONLY, |call| route(call, explain))
        .usage("index query [DIALECT dialect]")
        .with_docs("8.0.0", "Return the parsed form of a query."),
    row("ft.explaincli", -3, Flags::READONLY, |call| route(call, explain))
        .usage("index query [DIALECT dialect]")
        .with_docs("8.0.0", "Return the parsed form of a query, as one string per line."),
    row("ft.cursor", -4, Flags::READONLY, |call| route(call, cursor))
        .usage("<READ | DEL> index cursor [COUNT count]")
        .with_docs("8.0.0", "Read the next rows of an aggregation, or delete its cursor."),
];
