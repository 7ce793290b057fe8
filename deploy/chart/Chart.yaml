apiVersion: v2
name: pycluster
description: A Redis-compatible cache and store with replication and automatic failover, behind one address for any Redis client.
type: application
# Both fields match the pycluster version.
version: 0.11.0
appVersion: "0.11.0"
kubeVersion: ">=1.27.0-0"
keywords: [redis, valkey, cache, database]
