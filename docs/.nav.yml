# Pages that no `.nav.yml` lists appear at the end of their folder.
append_unmatched: true
nav:
  - Home: index.md
  - Getting started: getting-started
  - Guides: guides
  - Concepts: concepts
  - Reference: reference
  - Benchmarks:
      - benchmarks.md
      - Complete results: repository/bench/results.md
      - Method: repository/bench/README.md
  - Internals:
      - architecture.md
      - In depth: internals
  - Changelog: repository/CHANGELOG.md
