nav:
  - commands.md
  - options.md
  - configuration.md
  - status.md
  - shell.md
  - processes.md
  - files.md
  - chaos.md
