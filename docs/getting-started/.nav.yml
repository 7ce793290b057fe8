nav:
  - quickstart.md
  - install.md
