nav:
  - consensus.md
  - node.md
  - engine.md
  - proxy.md
  - search.md
  - contributing.md
  - documentation.md
