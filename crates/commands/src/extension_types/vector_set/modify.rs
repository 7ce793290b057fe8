//! VADD, VREM and VSETATTR. As in Redis, they publish no keyspace events.

use pycluster_protocol::{CommandError, Flags};
use pycluster_store::keyspace::NewExpiry;
use pycluster_vector::set::{
    M_DEFAULT, M_MAX, M_MIN, PROJECTION_WEIGHTS_MAX, Projection, Quantization, SetParams, VectorSet,
};

use super::arguments::{
    EF_MAX, INVALID_VECTOR, dimension_mismatch, parse_in_range, parse_option, parse_vector, project,
};
use super::{TYPE, command};
use crate::Command;
use crate::call::{Call, CommandResult};

/// This gives the graph the recall that Redis's has with its default of 200.
const EF_DEFAULT: usize = 128;

pub(crate) const TABLE: &[Command] = &[
    command("vadd", -5, Flags::WRITE.union(Flags::DENYOOM), vadd).usage(
        "key [REDUCE dim] <FP32 vector | VALUES num value [value ...]> element [CAS] [NOQUANT | Q8 | BIN] \
         [EF effort] [SETATTR attributes] [M numlinks]",
    ).with_docs("8.0.0", "Add an element to a vector set, or replace its vector."),
    command("vrem", 3, Flags::WRITE, vrem).usage("key element").with_docs("8.0.0", "Remove an element from a vector set."),
    command("vsetattr", 4, Flags::WRITE.union(Flags::FAST), vsetattr).usage("key element json").with_docs("8.0.0", "Set or remove the attributes of an element."),
];

/// The arguments of VADD.
struct Addition<'a> {
    name: &'a [u8],
    values: Vec<f32>,
    /// The parameters that the set must have, or gets if it is new.
    params: SetParams,
    is_reduced: bool,
    attributes: Option<&'a [u8]>,
    ef: usize,
}

fn vadd(call: &mut Call<'_>) -> CommandResult {
    let (key, addition) = (call.key(1), Addition::parse(call)?);
    let bytes = call.args.wire_bytes();
    call.check_allocation(bytes, bytes)?;
    let is_new = match call.keys.edit_extension(&key, &TYPE, |set| addition.apply(set))? {
        Some(result) => result?,
        None => {
            let projection = addition.is_reduced.then(|| addition.new_projection(call)).transpose()?;
            let mut set = VectorSet::new(addition.params, projection);
            addition.apply(&mut set)?;
            call.keys.set_extension(&key, set, NewExpiry::None)
        }
    };
    call.record_change_without_event(&key);
    call.reply.boolean(is_new);
    Ok(())
}

impl<'a> Addition<'a> {
    fn parse(call: &Call<'a>) -> Result<Self, CommandError> {
        let is_reduced = call.is_keyword(2, "REDUCE");
        let (values, name_index) = parse_vector(call, if is_reduced { 4 } else { 2 })?;
        let mut params =
            SetParams { dimensions: values.len(), quantization: Quantization::Int8, m: M_DEFAULT };
        if is_reduced {
            params.dimensions = parse_in_range(call.args.get(3), 1, values.len()).ok_or(INVALID_VECTOR)?;
        }
        let mut args = call.args.iter_from(name_index);
        let name = args.next().ok_or_else(|| CommandError::wrong_arity("vadd"))?;
        let mut addition = Self { name, values, params, is_reduced, attributes: None, ef: EF_DEFAULT };
        while let Some(option) = args.next() {
            let is = |keyword: &str| option.eq_ignore_ascii_case(keyword.as_bytes());
            let invalid = || CommandError::from_static("ERR invalid option after element");
            let mut value = || args.next().ok_or_else(invalid);
            match () {
                // Redis searches for the links on another thread. The result is the same.
                () if is("CAS") => {}
                () if is("NOQUANT") => addition.params.quantization = Quantization::Float32,
                () if is("Q8") => addition.params.quantization = Quantization::Int8,
                () if is("BIN") => addition.params.quantization = Quantization::Binary,
                () if is("EF") => addition.ef = parse_option("EF", value()?, 1, EF_MAX)?,
                () if is("M") => addition.params.m = parse_option("M", value()?, M_MIN, M_MAX)?,
                () if is("SETATTR") => addition.attributes = Some(value()?),
                () => return Err(invalid()),
            }
        }
        Ok(addition)
    }

    fn new_projection(&self, call: &Call<'_>) -> Result<Projection, CommandError> {
        let weights = self.values.len() * self.params.dimensions;
        if weights > PROJECTION_WEIGHTS_MAX {
            return Err(CommandError::new(format!(
                "ERR the projection is too large: the input dimension times REDUCE must not exceed \
                 {PROJECTION_WEIGHTS_MAX}"
            )));
        }
        let bytes = (weights * size_of::<f32>()) as u64;
        call.check_allocation(bytes, bytes)?;
        Ok(Projection::hadamard(self.values.len(), self.params.dimensions))
    }

    /// Adds or updates the element. Returns true if it is new.
    fn apply(&self, set: &mut VectorSet) -> Result<bool, CommandError> {
        let params = set.params();
        if self.params.quantization != params.quantization {
            return Err(CommandError::from_static(
                "ERR asked quantization mismatch with existing vector set",
            ));
        }
        if self.params.m != params.m {
            return Err(CommandError::from_static("ERR asked M value mismatch with existing vector set"));
        }
        let projected;
        let values = match (set.projection(), self.is_reduced) {
            (None, true) if self.values.len() == params.dimensions => {
                return Err(CommandError::from_static(
                    "ERR cannot add projection to existing set without projection",
                ));
            }
            (None, false) if self.params == params => &self.values,
            (Some(projection), true) if self.params == params => {
                projected = project(projection, &self.values)?;
                &projected
            }
            _ => return Err(dimension_mismatch(self.values.len(), params.dimensions)),
        };
        Ok(set.insert(self.name, values, self.attributes, self.ef))
    }
}

fn vrem(call: &mut Call<'_>) -> CommandResult {
    edit_element(call, |set, position| drop(set.remove(position)))
}

fn vsetattr(call: &mut Call<'_>) -> CommandResult {
    let attributes = call.args.get(3);
    call.check_allocation(attributes.len() as u64, attributes.len() as u64)?;
    edit_element(call, |set, position| set.set_attributes(position, attributes))
}

/// Calls `edit` for the element in argument 2, and replies whether it exists. An empty set is deleted.
fn edit_element(call: &mut Call<'_>, edit: impl FnOnce(&mut VectorSet, u32)) -> CommandResult {
    let (key, name) = (call.key(1), call.args.get(2));
    let remaining = call.keys.edit_extension(&key, &TYPE, |set: &mut VectorSet| {
        edit(set, set.position(name)?);
        Some(set.len())
    })?;
    if let Some(remaining) = remaining.flatten() {
        if remaining == 0 {
            call.keys.remove(&key);
        }
        call.record_change_without_event(&key);
    }
    call.reply.boolean(remaining.flatten().is_some());
    Ok(())
}
