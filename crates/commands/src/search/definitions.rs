//! The commands that create, change and describe indexes.

use pycluster_protocol::{Category, Flags};
use pycluster_search::info_reply;

use super::{local, redisearch, route, row};
use crate::Command;
use crate::call::{Call, CommandResult};

/// FT.CREATE, FT.ALTER, FT.SYNUPDATE, FT.DROPINDEX, FT.ALIASADD, FT.ALIASUPDATE and FT.ALIASDEL
fn change(call: &mut Call<'_>) -> CommandResult {
    route(call, |call| {
        let name = call.spec.name.to_ascii_uppercase();
        let args: Vec<&[u8]> = std::iter::once(name.as_bytes()).chain(call.args.iter_from(1)).collect();
        local::change_catalog(call, &args)
            .or_else(|error| redisearch::skip_if_index_is_unknown(call, &args, error))?;
        call.reply.ok();
        Ok(())
    })
}

/// FT.INFO index
fn info(call: &mut Call<'_>) -> CommandResult {
    route(call, |call| {
        let (name, definition) = call.keys.keyspace.search.catalog().resolve(call.args.get(1))?;
        local::check_access(call, definition)?;
        let reply = info_reply(name, definition, &local::stats(call, name)?, local::protocol(call));
        local::write_reply(call, &reply);
        Ok(())
    })
}

/// FT._LIST
fn list(call: &mut Call<'_>) -> CommandResult {
    route(call, |call| {
        let catalog = call.keys.keyspace.search.catalog();
        call.reply.set(catalog.names().count());
        catalog.names().for_each(|name| call.reply.bulk(name));
        Ok(())
    })
}

/// FT._CATALOG [EXTENDED]. The option has no effect.
fn catalog(call: &mut Call<'_>) -> CommandResult {
    call.reply.bulk(&call.keys.keyspace.search.catalog().encode());
    Ok(())
}

/// FT._MERGECATALOG catalog
fn merge_catalog(call: &mut Call<'_>) -> CommandResult {
    local::merge_catalog(call, call.args.get(1))?;
    call.reply.ok();
    Ok(())
}

const ADDS_DATA: Flags = Flags::WRITE.union(Flags::DENYOOM);

pub(super) const TABLE: &[Command] = &[
    row("ft.create", -5, ADDS_DATA, change)
        .usage("index [ON <HASH | JSON>] [PREFIX count prefix [prefix ...]] SCHEMA field type [option [option ...]]")
        .with_docs("8.0.0", "Create a search index over hashes or JSON documents."),
    row("ft.alter", -6, ADDS_DATA, change)
        .usage("index [SKIPINITIALSCAN] SCHEMA ADD field type [option [option ...]]")
        .with_docs("8.0.0", "Add fields to a search index."),
    row("ft.synupdate", -4, ADDS_DATA, change)
        .usage("index group [SKIPINITIALSCAN] term [term ...]")
        .with_docs("8.0.0", "Add words to a synonym group of a search index."),
    row("ft.dropindex", -2, Flags::WRITE, change)
        .with_categories(Category::SEARCH.union(Category::DANGEROUS))
        .usage("index [DD]")
        .with_docs("8.0.0", "Delete a search index, and with DD also its documents."),
    row("ft.aliasadd", 3, ADDS_DATA, change)
        .usage("alias index")
        .with_docs("8.0.0", "Give a search index an additional name."),
    row("ft.aliasupdate", 3, ADDS_DATA, change)
        .usage("alias index")
        .with_docs("8.0.0", "Create an alias, or point it to another search index."),
    row("ft.aliasdel", 2, Flags::WRITE, change)
        .usage("alias")
        .with_docs("8.0.0", "Delete an alias of a search index."),
    row("ft.info", 2, Flags::READONLY, info)
        .usage("index")
        .with_docs("8.0.0", "Return the definition and the statistics of a search index."),
    row("ft._list", 1, Flags::READONLY, list).with_docs("8.0.0", "List the search indexes."),
    row("ft._catalog", -1, Flags::READONLY.union(Flags::ADMIN), catalog)
        .usage("[EXTENDED]")
        .with_categories(Category::empty())
        .with_docs("8.0.0", "Internal: return this shard's index definitions."),
    row("ft._mergecatalog", 2, Flags::WRITE.union(Flags::ADMIN), merge_catalog)
        .with_categories(Category::empty())
        .usage("catalog")
        .with_docs("8.0.0", "Internal: merge another shard's index definitions into this shard's."),
];
