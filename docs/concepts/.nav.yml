nav:
  - reliability.md
  - exactly-once.md
  - eviction.md
  - security.md
  - glossary.md
