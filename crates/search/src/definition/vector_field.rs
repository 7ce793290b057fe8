//! The attributes of a VECTOR field.

use pycluster_vector::{Algorithm, ElementType, Metric, VectorParams};

use super::field::follows_identifier;
use crate::{Arguments, Error, Result};

const COMPRESSIONS: [&str; 7] =
    ["NO_COMPRESSION", "LVQ8", "LVQ4", "LVQ4x4", "LVQ4x8", "LeanVec4x8", "LeanVec8x8"];

const ATTRIBUTES: [&str; 15] = [
    "TYPE",
    "DIM",
    "DISTANCE_METRIC",
    "INITIAL_CAP",
    "BLOCK_SIZE",
    "EPSILON",
    "M",
    "EF_CONSTRUCTION",
    "EF_RUNTIME",
    "GRAPH_MAX_DEGREE",
    "CONSTRUCTION_WINDOW_SIZE",
    "SEARCH_WINDOW_SIZE",
    "COMPRESSION",
    "REDUCE",
    "TRAINING_THRESHOLD",
];

#[derive(Clone, Debug, PartialEq)]
pub struct VectorField {
    pub params: VectorParams,
    /// Present if the field was declared as `SVS-VAMANA`, which is served by HNSW.
    pub vamana: Option<VamanaOptions>,
}

/// The attributes of `SVS-VAMANA` that are reported as they were given. Vectors are never compressed.
#[derive(Clone, Debug, PartialEq)]
pub struct VamanaOptions {
    pub graph_max_degree: usize,
    pub compression: Option<&'static str>,
    pub reduce: Option<usize>,
    pub training_threshold: Option<usize>,
}

impl VectorField {
    /// Parses the arguments after `VECTOR`.
    pub(super) fn parse(args: &mut Arguments<'_>) -> Result<Self> {
        let (mut algorithm, mut vamana) = parse_algorithm(args)?;
        check_count(*args)?;
        let mut args = Arguments::new(args.counted("the vector attributes")?);
        let (mut element_type, mut dimensions, mut metric) = (None, None, None);
        while !args.is_empty() {
            if args.eat("TYPE") {
                element_type = Some(choose(&mut args, "TYPE", &ElementType::ALL, ElementType::name)?);
            } else if args.eat("DIM") {
                dimensions = Some(args.parse("DIM")?);
            } else if args.eat("DISTANCE_METRIC") {
                metric = Some(choose(&mut args, "DISTANCE_METRIC", &Metric::ALL, Metric::name)?);
            } else if let Some(hint) = ["INITIAL_CAP", "BLOCK_SIZE"].into_iter().find(|hint| args.eat(hint)) {
                args.parse::<u64>(hint)?;
            } else {
                parse_graph_attribute(&mut args, &mut algorithm, vamana.as_mut())?;
            }
        }
        let missing =
            |what| Error::invalid(format!("Missing mandatory parameter: a VECTOR field needs {what}"));
        let params = VectorParams {
            element_type: element_type.ok_or_else(|| missing("TYPE"))?,
            dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
            algorithm,
        };
        params.validate().map_err(|error| Error::invalid(format!("Bad vector attributes: {error}")))?;
        Ok(Self { params, vamana })
    }

    pub fn algorithm_name(&self) -> &'static str {
        match (self.params.algorithm, &self.vamana) {
            (Algorithm::Flat, _) => "FLAT",
            (_, None) => "HNSW",
            (_, Some(_)) => "SVS-VAMANA",
        }
    }

    /// The attributes that are specific to the algorithm, with their names in `FT.CREATE`.
    pub(crate) fn graph_attributes(&self) -> Vec<(&'static str, String)> {
        let Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon } = self.params.algorithm else {
            return Vec::new();
        };
        let counts = match &self.vamana {
            None => vec![
                ("M", Some(m)),
                ("EF_CONSTRUCTION", Some(ef_construction)),
                ("EF_RUNTIME", Some(ef_runtime)),
            ],
            Some(vamana) => vec![
                ("GRAPH_MAX_DEGREE", Some(vamana.graph_max_degree)),
                ("CONSTRUCTION_WINDOW_SIZE", Some(ef_construction)),
                ("SEARCH_WINDOW_SIZE", Some(ef_runtime)),
                ("REDUCE", vamana.reduce),
                ("TRAINING_THRESHOLD", vamana.training_threshold),
            ],
        };
        let compression = self.vamana.as_ref().and_then(|vamana| vamana.compression);
        (counts.into_iter().filter_map(|(name, count)| Some((name, count?.to_string()))))
            .chain(compression.map(|name| ("COMPRESSION", name.to_owned())))
            .chain([("EPSILON", epsilon.to_string())])
            .collect()
    }

    pub(super) fn write_args(&self, args: &mut Vec<Vec<u8>>) {
        let mut attributes = vec![
            ("TYPE", self.params.element_type.name().to_owned()),
            ("DIM", self.params.dimensions.to_string()),
            ("DISTANCE_METRIC", self.params.metric.name().to_owned()),
        ];
        attributes.extend(self.graph_attributes());
        args.extend([self.algorithm_name().into(), (2 * attributes.len()).to_string().into()]);
        args.extend(attributes.into_iter().flat_map(|(name, value)| [name.into(), value.into()]));
    }
}

fn parse_algorithm(args: &mut Arguments<'_>) -> Result<(Algorithm, Option<VamanaOptions>)> {
    if args.eat("FLAT") {
        Ok((Algorithm::Flat, None))
    } else if args.eat("HNSW") {
        Ok((Algorithm::DEFAULT_HNSW, None))
    } else if args.eat("SVS-VAMANA") {
        let options =
            VamanaOptions { graph_max_degree: 32, compression: None, reduce: None, training_threshold: None };
        Ok((Algorithm::DEFAULT_HNSW, Some(options)))
    } else {
        Err(Error::invalid("Bad arguments for vector similarity algorithm: use FLAT, HNSW or SVS-VAMANA"))
    }
}

/// Reports a count that disagrees with the attributes after it, which would otherwise cause an unrelated error.
fn check_count(mut args: Arguments<'_>) -> Result<()> {
    let count: usize = args.parse("the number of arguments after the vector algorithm")?;
    let is_attribute = |[name, value]: &&[&[u8]; 2]| {
        ATTRIBUTES.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
            && !follows_identifier(value)
    };
    let listed = 2 * args.rest().as_chunks().0.iter().take_while(is_attribute).count();
    let is_complete = match &args.rest()[listed..] {
        [] => true,
        [_] => false,
        [_, second, ..] => follows_identifier(second),
    };
    if count < listed || (count > listed && is_complete) {
        return Err(Error::invalid(format!(
            "Bad arguments for a VECTOR field: the count after the algorithm is {count}, but {listed} arguments \
             follow: count each attribute's name and its value"
        )));
    }
    Ok(())
}

fn parse_graph_attribute(
    args: &mut Arguments<'_>,
    algorithm: &mut Algorithm,
    vamana: Option<&mut VamanaOptions>,
) -> Result<()> {
    let Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon } = algorithm else {
        return Err(args.unknown());
    };
    match vamana {
        _ if args.eat("EPSILON") => *epsilon = args.parse("EPSILON")?,
        None if args.eat("M") => *m = args.parse("M")?,
        None if args.eat("EF_CONSTRUCTION") => *ef_construction = args.parse("EF_CONSTRUCTION")?,
        None if args.eat("EF_RUNTIME") => *ef_runtime = args.parse("EF_RUNTIME")?,
        Some(vamana) if args.eat("GRAPH_MAX_DEGREE") => {
            vamana.graph_max_degree = args.parse("GRAPH_MAX_DEGREE")?;
            // The bottom layer of HNSW has 2 * M links per node.
            *m = vamana.graph_max_degree.div_ceil(2);
        }
        Some(_) if args.eat("CONSTRUCTION_WINDOW_SIZE") => {
            *ef_construction = args.parse("CONSTRUCTION_WINDOW_SIZE")?;
        }
        Some(_) if args.eat("SEARCH_WINDOW_SIZE") => *ef_runtime = args.parse("SEARCH_WINDOW_SIZE")?,
        Some(vamana) if args.eat("COMPRESSION") => {
            vamana.compression = Some(choose(args, "COMPRESSION", &COMPRESSIONS, |name| name)?);
        }
        Some(vamana) if args.eat("REDUCE") => vamana.reduce = Some(args.parse("REDUCE")?),
        Some(vamana) if args.eat("TRAINING_THRESHOLD") => {
            vamana.training_threshold = Some(args.parse("TRAINING_THRESHOLD")?);
        }
        _ => return Err(args.unknown()),
    }
    Ok(())
}

/// Consumes the name of one of `choices`.
fn choose<T: Copy>(
    args: &mut Arguments<'_>,
    what: &str,
    choices: &[T],
    name: fn(T) -> &'static str,
) -> Result<T> {
    choices.iter().copied().find(|&choice| args.eat(name(choice))).ok_or_else(|| {
        let names: Vec<_> = choices.iter().map(|&choice| name(choice)).collect();
        Error::invalid(format!("Bad argument for {what}: use one of {}", names.join(", ")))
    })
}
