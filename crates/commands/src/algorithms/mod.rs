//! The algorithms behind bitmaps, geospatial indexes and HyperLogLogs.

pub(crate) mod bits;
pub(crate) mod geo;
pub(crate) mod hyperloglog;
