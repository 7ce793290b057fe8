# Publishes the documentation site. In the repository's settings, the source of GitHub Pages must be "GitHub Actions".
name: Documentation

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read
  pages: write
  id-token: write

concurrency: pages

jobs:
  publish:
    runs-on: ubuntu-24.04
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: scripts/docs --build
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/manual/site
      - id: deployment
        uses: actions/deploy-pages@v5
