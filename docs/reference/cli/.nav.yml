nav:
  - commands.md
  - configuration.md
  - status.md
  - shell.md
  - processes.md
  - node.md
  - files.md
  - chaos.md
