//! The commands that describe a set or one of its elements.

use pycluster_protocol::{CommandError, Flags};
use pycluster_vector::set::{Projection, Quantization, SetParams, VectorSet};

use super::{command, read, read_element};
use crate::Command;
use crate::call::{Call, CommandResult};

const FAST_READ: Flags = Flags::READONLY.union(Flags::FAST);

pub(crate) const TABLE: &[Command] = &[
    command("vcard", 2, FAST_READ, vcard)
        .usage("key")
        .with_docs("8.0.0", "Return the number of elements in a vector set."),
    command("vdim", 2, FAST_READ, vdim)
        .usage("key")
        .with_docs("8.0.0", "Return the dimension of the vectors in a vector set."),
    command("vemb", -3, FAST_READ, vemb)
        .usage("key element [RAW]")
        .with_docs("8.0.0", "Return the approximate vector of an element."),
    command("vgetattr", 3, FAST_READ, vgetattr)
        .usage("key element")
        .with_docs("8.0.0", "Return the attributes of an element."),
    command("vinfo", 2, FAST_READ, vinfo)
        .usage("key")
        .with_docs("8.0.0", "Return the parameters of a vector set."),
    command("vlinks", -3, FAST_READ, vlinks)
        .usage("key element [WITHSCORES]")
        .with_docs("8.0.0", "Return the neighbours of an element in each layer of the graph."),
];

fn vcard(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    call.reply.integer(read(&mut call.keys, &key)?.map_or(0, VectorSet::len) as i64);
    Ok(())
}

fn vdim(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let set = read(&mut call.keys, &key)?.ok_or(CommandError::from_static("ERR key does not exist"))?;
    call.reply.integer(set.params().dimensions as i64);
    Ok(())
}

fn vemb(call: &mut Call<'_>) -> CommandResult {
    let (key, is_raw) = (call.key(1), call.args.len() > 3);
    if !(3..call.args.len()).all(|index| call.is_keyword(index, "RAW")) {
        return Err(CommandError::from_static("ERR invalid option"));
    }
    let Some((set, position)) = read_element(&mut call.keys, &key, call.args.get(2))? else {
        call.reply.null();
        return Ok(());
    };
    let (SetParams { quantization, dimensions, .. }, embedding) = (set.params(), set.embedding(position));
    let numbers = if is_raw {
        let count = if quantization == Quantization::Int8 { 2 } else { 1 };
        call.reply.array(2 + count);
        call.reply.simple(quantization.name());
        call.reply.bulk(embedding.bytes);
        [embedding.norm, embedding.range][..count].to_vec()
    } else {
        call.reply.array(dimensions);
        embedding.decode(quantization, dimensions)
    };
    numbers.into_iter().for_each(|number| call.reply.double(number.into()));
    Ok(())
}

fn vgetattr(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let element = read_element(&mut call.keys, &key, call.args.get(2))?;
    match element.and_then(|(set, position)| set.attributes(position)) {
        Some(attributes) => call.reply.bulk(attributes),
        None => call.reply.null(),
    }
    Ok(())
}

fn vinfo(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let Some(set) = read(&mut call.keys, &key)? else {
        call.reply.null_array();
        return Ok(());
    };
    let numbers = [
        ("hnsw-m", set.params().m as i64),
        ("vector-dim", set.params().dimensions as i64),
        ("projection-input-dim", set.projection().map_or(0, Projection::input_dimensions) as i64),
        ("size", set.len() as i64),
        ("max-level", set.top_level() as i64),
        ("attributes-count", set.attributes_count() as i64),
        ("vset-uid", set.id() as i64),
        ("hnsw-max-node-uid", set.insertion_count() as i64),
    ];
    call.reply.map(1 + numbers.len());
    call.reply.simple("quant-type");
    call.reply.simple(set.params().quantization.name());
    for (name, number) in numbers {
        call.reply.simple(name);
        call.reply.integer(number);
    }
    Ok(())
}

fn vlinks(call: &mut Call<'_>) -> CommandResult {
    let (key, with_scores) = (call.key(1), call.args.len() == 4 && call.is_keyword(3, "WITHSCORES"));
    if call.args.len() > 3 && !with_scores {
        return Err(CommandError::wrong_arity("vlinks"));
    }
    let Some((set, position)) = read_element(&mut call.keys, &key, call.args.get(2))? else {
        call.reply.null();
        return Ok(());
    };
    let layers = set.links(position);
    call.reply.array(layers.len());
    for links in layers.iter().rev() {
        if with_scores {
            call.reply.map(links.len());
        } else {
            call.reply.array(links.len());
        }
        for link in links {
            call.reply.bulk(set.name(link.position));
            if with_scores {
                call.reply.double((link.score() as f32).into());
            }
        }
    }
    Ok(())
}
