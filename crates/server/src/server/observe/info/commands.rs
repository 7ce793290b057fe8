//! INFO commandstats, errorstats and latencystats.

use pycluster_system::clock::ticks_to_us;

use super::InfoContext;
use super::fields::Fields;

pub(super) fn write_commandstats(subject: &InfoContext<'_>, fields: &mut Fields) {
    for (spec, stats) in subject.server.command_stats() {
        if stats.calls == 0 && stats.rejected == 0 {
            continue;
        }
        let us = ticks_to_us(stats.ticks);
        let per_call = if stats.calls == 0 { 0.0 } else { us / stats.calls as f64 };
        fields.add(
            format!("cmdstat_{}", spec.name),
            format_args!(
                "calls={},usec={us:.0},usec_per_call={per_call:.2},rejected_calls={},failed_calls={}",
                stats.calls, stats.rejected, stats.failed
            ),
        );
    }
}

pub(super) fn write_errorstats(subject: &InfoContext<'_>, fields: &mut Fields) {
    for (code, count) in &subject.server.monitoring.stats.errors_by_code {
        // As in Valkey, replace characters that would break the INFO format.
        let formatted =
            code.iter().map(|byte| if matches!(byte, b'#' | b':' | b'\n' | b'\r') { b'_' } else { *byte });
        fields
            .add_raw(b"errorstat_".iter().copied().chain(formatted).collect(), format_args!("count={count}"));
    }
}

pub(super) fn write_latencystats(subject: &InfoContext<'_>, fields: &mut Fields) {
    let percentiles = &subject.server.config.latency_percentiles;
    for (spec, stats) in subject.server.command_stats() {
        let Some(latency) = &stats.latency else { continue };
        let formatted = percentiles.0.iter().map(|percentile| {
            format!("p{percentile}={:.3}", latency.percentile_ns(*percentile) as f64 / 1_000.0)
        });
        fields
            .add(format!("latency_percentiles_usec_{}", spec.name), formatted.collect::<Vec<_>>().join(","));
    }
}
