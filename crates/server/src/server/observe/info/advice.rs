//! INFO advice: the estimated hit rate with other eviction policies, and with 25% less or more memory.

use super::InfoContext;
use super::fields::Fields;

pub(super) fn write(subject: &InfoContext<'_>, fields: &mut Fields) {
    let (keys, server) = (&subject.keyspace.stats, subject.server);
    let advisor = &server.memory.advisor;
    if !advisor.applies_to(server.config.maxmemory_policy) {
        return;
    }
    let Some(current) = advisor.hit_percent(keys.hits, keys.misses) else { return };
    fields.add("advice_policy", server.config.maxmemory_policy);
    fields.add("advice_hit_rate", format_args!("{current:.1}"));
    for estimate in advisor.estimates(keys.hits, keys.misses) {
        let rate = format!("{:.1}", estimate.hit_percent);
        if estimate.size_factor == 1.0 {
            fields.add(format!("advice_hit_rate_{}", estimate.policy), rate);
        } else {
            fields.add(format!("advice_hit_rate_memory_{:.0}", 100.0 * estimate.size_factor), rate);
        }
    }
    fields.add("advice_time_us", server.monitoring.stats.advisor_us);
}
