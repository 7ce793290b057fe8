# Prometheus alerting rules (`rule_files`). docs/guides/monitoring.md explains each alert and how to resolve it.
groups:
  - name: pycluster
    rules:
      - alert: PyclusterNodeDown
        expr: redis_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not responded for one minute"
      - alert: PyclusterHostDown
        # Reported by the remaining hosts, so it also covers witnesses and targets that left service discovery.
        expr: min by (job, host_id, address) (pycluster_host_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the other hosts cannot reach {{ $labels.address }}"
      - alert: PyclusterNoQuorum
        expr: pycluster_has_quorum == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority of the voters and refuses writes"
      - alert: PyclusterZoneLossNotTolerated
        expr: min by (job, zone) (pycluster_zone_loss_tolerated) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "losing zone '{{ $labels.zone }}' would stop writes: `pycluster status` shows the fix"
      - alert: PyclusterScrapeFails
        # `pycluster_info` identifies the targets, whatever the name of their job.
        expr: up == 0 and on (job, instance) last_over_time(pycluster_info[7d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}: the host may be down"
      - alert: PyclusterDataNotWritable
        expr: pycluster_waits > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.data }} is unavailable for writes: waiting for {{ $labels.waits_for }}"
      - alert: PyclusterSlotsNotServed
        expr: min(redis_cluster_slots_ok) < 16384
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "only {{ $value }} of 16384 slots are served"
      - alert: PyclusterBusDown
        expr: pycluster_bus_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the cluster bus of {{ $labels.instance }} is not responding: replicas on that host cannot be promoted"
      - alert: PyclusterSupervisorDown
        expr: pycluster_supervisor_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no supervisor: processes that exit on that host are not restarted"
      - alert: PyclusterProxyDown
        expr: pycluster_proxy_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the proxy does not serve {{ $labels.instance }}: clients of this Redis, cache, memcached or proxy port get no replies"
      - alert: PyclusterClientsAffected
        expr: pycluster_findings{kind=~"client-limit|proxy-crash|proxy-panic|bus-link"} > 0 or pycluster_faults > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.where }} has the problem '{{ $labels.kind }}': `pycluster status` shows the fix"
      - alert: PyclusterPrimaryAlone
        # Fires only if the cluster has at least one connected replica.
        expr: >
          (redis_connected_slaves == 0 and on (instance) pycluster_node_info{role="primary"})
          and on () (max(redis_connected_slaves) > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "primary {{ $labels.instance }} has no connected replica"
      - alert: PyclusterReplicaBehind
        expr: pycluster_replica_lag_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "replica {{ $labels.replica }} is lagging by {{ $value }} s and cannot be promoted"
      - alert: PyclusterFollowerDown
        expr: pycluster_followers == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the database {{ $labels.database }} has no follower, so all cached calls that depend on it run their loaders"
      - alert: PyclusterFollowerBehind
        expr: pycluster_follower_lag_seconds > 5 and pycluster_followers > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the followers of the database {{ $labels.database }} lag by {{ $value | humanizeDuration }}"
      - alert: PyclusterPublicationBreaksUpdates
        expr: pycluster_follower_failing_table == 1
        labels: {severity: critical}
        annotations:
          summary: "UPDATE and DELETE on {{ $labels.table }} in the database {{ $labels.database }} fail; run in PostgreSQL: {{ $labels.repair }}"
      - alert: PyclusterMemoryFull
        # Replicas never evict, and a primary with an allkeys policy evicts as soon as a write needs memory.
        expr: >
          (redis_memory_used_bytes - pycluster_value_compression_allowance_bytes or redis_memory_used_bytes)
          / (redis_memory_max_bytes > 0) > 0.9
          and on (job, instance) rate(redis_evicted_keys_total[5m]) == 0
          and on (job, instance) redis_instance_info{role="master", maxmemory_policy!~"allkeys-.*"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its maxmemory and is not evicting keys"
      - alert: PyclusterCoordinationMemoryFull
        expr: pycluster_coordination_used_bytes / (pycluster_coordination_max_bytes > 0) > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "locks and rate limits on {{ $labels.instance }} use {{ $value | humanizePercentage }} of coordination-memory-max"
      - alert: PyclusterManyFailovers
        expr: sum(increase(pycluster_failovers_total{reason!="handed over"}[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} failovers in the last 15 minutes"
      - alert: PyclusterWritesLost
        expr: increase(pycluster_lost_bytes_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "about {{ $value | humanize1024 }}B of writes were lost in a failover"
      - alert: PyclusterLossUnknown
        expr: increase(pycluster_unknown_losses_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "a failover may have lost writes, and the amount is unknown"
      - alert: PyclusterDiskFails
        expr: redis_rdb_last_bgsave_status == 0 or redis_aof_last_write_status == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its data to disk"
      - alert: PyclusterDiskStalls
        # Without `for`, this fires before the alerts for its symptoms.
        expr: pycluster_write_stall_seconds >= 5
        labels: {severity: critical}
        annotations:
          summary: "writes to {{ $labels.instance }} have been waiting for its disk for {{ $value | humanizeDuration }}"
      - alert: PyclusterDiskSlow
        expr: pycluster_disk_latency_seconds >= 1 or pycluster_state_write_seconds >= 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} is slow: a write or fsync takes {{ $value | humanizeDuration }}"
      - alert: PyclusterCpuThrottled
        # A machine that is merely busy stays below 0.9, so a lower value needs the evidence of a quota.
        expr: >
          pycluster_cpu_delay_ratio >= 0.9
          or (pycluster_cpu_delay_ratio > 0 and on (job) pycluster_findings{kind="cpu-quota"})
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits for a CPU {{ $value | humanizePercentage }} of the time"
      - alert: PyclusterCertificateExpires
        expr: >
          0 < redis_tls_server_cert_expires_in_seconds < 7 * 86400
          or 0 < redis_tls_client_cert_expires_in_seconds < 7 * 86400
          or 0 < redis_tls_ca_cert_expires_in_seconds < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "a TLS certificate or CA of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
