nav:
  - reliability.md
  - failover.md
  - persistence.md
  - eviction.md
  - eviction-policies.md
  - exactly-once.md
  - security.md
  - glossary.md
