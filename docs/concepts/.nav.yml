nav:
  - reliability.md
  - failover.md
  - persistence.md
  - eviction.md
  - eviction-policies.md
  - exactly-once.md
  - once-protocol.md
  - security.md
  - glossary.md
