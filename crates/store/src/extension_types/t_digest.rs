//! The extension type of t-digests, and its RDB form.
//!
//! The header has the compression, the minimum and the maximum as doubles; the capacity and the numbers of
//! merged centroids, unmerged centroids and compressions as integers; and the merged and the unmerged weight as
//! doubles. The means and then the weights of the merged centroids follow as doubles. Unmerged centroids have no
//! place in this form, so all centroids are saved as merged.

use pycluster_sketch::t_digest::{Centroid, Compression, TDigest};

use super::saving::SAVE_STEP_BYTES;
use crate::collections::extension::{ExtensionLoader, ExtensionType, ExtensionValue, FieldSink, ModuleField};

/// A double takes 8 bytes and a tag.
const DOUBLES_PER_STEP: usize = SAVE_STEP_BYTES / 9;
const HEADER_FIELD_COUNT: usize = 9;
/// Relative to the largest magnitude of an observation.
const ROUNDING_ERROR_MAX: f64 = 1e-9;
const UNEXPECTED_FIELD: &str = "unexpected field in a t-digest";

pub static TYPE: ExtensionType = ExtensionType {
    name: "TDIS-TYPE",
    saved_version: 0,
    loaded_versions: 0..=0,
    new_loader: |_| Box::new(Loader::default()),
    unpack: None,
};

impl ExtensionValue for TDigest {
    fn value_type(&self) -> &'static ExtensionType {
        &TYPE
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.allocated_bytes()
    }

    fn duplicate(&self) -> Box<dyn ExtensionValue> {
        Box::new(self.clone())
    }

    /// The cursor counts the means and then the weights.
    fn save_step(&self, cursor: u64, out: &mut dyn FieldSink) -> Option<u64> {
        if cursor == 0 {
            header(self).into_iter().for_each(|field| out.write(field));
        }
        let (centroids, start) = (self.centroids(), cursor as usize);
        let end = (2 * centroids.len()).min(start + DOUBLES_PER_STEP);
        for index in start..end {
            out.write(ModuleField::Double(match centroids.get(index) {
                Some(centroid) => centroid.mean,
                None => centroids[index - centroids.len()].weight as f64,
            }));
        }
        (end < 2 * centroids.len()).then_some(end as u64)
    }
}

fn header(digest: &TDigest) -> [ModuleField<'static>; HEADER_FIELD_COUNT] {
    use ModuleField::{Double, Integer};
    let (min, max) = digest.range().unwrap_or((f64::MAX, f64::MIN));
    [
        Double(digest.compression().get().into()),
        Double(min),
        Double(max),
        Integer(digest.compression().capacity() as u64),
        Integer(digest.centroids().len() as u64),
        Integer(0),
        Integer(digest.compression_count()),
        Double(digest.weight() as f64),
        Double(0.0),
    ]
}

#[derive(Debug, Default)]
struct Loader {
    header_fields: Vec<ModuleField<'static>>,
    /// Present once all header fields have arrived.
    header: Option<Header>,
    centroids: Vec<Centroid>,
    /// The number of centroids whose weight has arrived.
    weight_count: usize,
}

#[derive(Debug)]
struct Header {
    compression: Compression,
    range: (f64, f64),
    merged_count: usize,
    compression_count: u64,
    weight: f64,
}

impl Header {
    fn parse(fields: &[ModuleField<'_>]) -> Result<Self, &'static str> {
        use ModuleField::{Double, Integer};
        let &[
            Double(compression),
            Double(min),
            Double(max),
            Integer(_capacity),
            Integer(merged_count),
            Integer(unmerged_count),
            Integer(compression_count),
            Double(merged_weight),
            Double(unmerged_weight),
        ] = fields
        else {
            return Err(UNEXPECTED_FIELD);
        };
        let compression = to_integer(compression)
            .and_then(Compression::new)
            .ok_or("a t-digest has an invalid compression")?;
        let weight = merged_weight + unmerged_weight;
        // Redis compresses a digest before it saves it, unless the digest has at most one observation.
        if merged_count > compression.capacity() as u64 || (unmerged_count > 0 && weight > 1.0) {
            return Err("a t-digest has an invalid number of centroids");
        }
        Ok(Self {
            compression,
            range: (min, max),
            merged_count: merged_count as usize,
            compression_count,
            weight,
        })
    }
}

impl ExtensionLoader for Loader {
    fn push(&mut self, field: ModuleField<'_>) -> Result<(), &'static str> {
        match (&self.header, field) {
            (None, ModuleField::Integer(number)) => self.header_fields.push(ModuleField::Integer(number)),
            (None, ModuleField::Double(number)) => self.header_fields.push(ModuleField::Double(number)),
            (Some(header), ModuleField::Double(mean)) if self.centroids.len() < header.merged_count => {
                self.centroids.push(Centroid { mean, weight: 0 });
            }
            (Some(_), ModuleField::Double(weight)) => {
                let centroid = self.centroids.get_mut(self.weight_count).ok_or(UNEXPECTED_FIELD)?;
                centroid.weight =
                    to_integer(weight).ok_or("a centroid of a t-digest has an invalid weight")?;
                self.weight_count += 1;
            }
            _ => return Err(UNEXPECTED_FIELD),
        }
        if self.header.is_none() && self.header_fields.len() == HEADER_FIELD_COUNT {
            self.header = Some(Header::parse(&self.header_fields)?);
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn ExtensionValue>, &'static str> {
        let Self { header, mut centroids, weight_count, .. } = *self;
        let header =
            header.filter(|header| header.merged_count == weight_count).ok_or("a t-digest is incomplete")?;
        centroids.retain(|centroid| centroid.weight > 0);
        correct_rounding(&mut centroids, header.range);
        if centroids.iter().map(|centroid| centroid.weight as f64).sum::<f64>() + 1.0 == header.weight {
            restore_observation(&mut centroids, header.range);
        }
        let digest =
            TDigest::from_parts(header.compression, centroids, header.range, header.compression_count)
                .filter(|digest| digest.weight() as f64 == header.weight);
        Ok(Box::new(digest.ok_or("the centroids of a t-digest are out of order or do not match its header")?))
    }
}

/// Moves each mean that Redis's rounding errors have put out of order or out of the range.
fn correct_rounding(centroids: &mut [Centroid], (min, max): (f64, f64)) {
    let (tolerance, mut previous) = (min.abs().max(max.abs()) * ROUNDING_ERROR_MAX, min);
    for centroid in centroids {
        let corrected = centroid.mean.max(previous).min(max);
        if (corrected - centroid.mean).abs() <= tolerance {
            centroid.mean = corrected;
        }
        previous = centroid.mean;
    }
}

/// Adds the observation that only the header counts. Redis saves no centroid for a digest's only observation.
/// After loading such a digest, Redis has an empty centroid in its place, and saves that from then on. The value
/// is known if it is the minimum or the maximum. Otherwise, it is counted in the middle.
fn restore_observation(centroids: &mut Vec<Centroid>, (min, max): (f64, f64)) {
    if centroids.first().is_none_or(|first| first.mean > min) {
        centroids.insert(0, Centroid { mean: min, weight: 1 });
    } else if centroids.last().is_some_and(|last| last.mean < max) {
        centroids.push(Centroid { mean: max, weight: 1 });
    } else {
        let middle = centroids.len() / 2;
        centroids[middle].weight = centroids[middle].weight.saturating_add(1);
    }
}

/// Converts a double that is exactly a non-negative integer.
fn to_integer(value: f64) -> Option<u64> {
    Some(value as u64).filter(|integer| *integer as f64 == value)
}
