# Publishes the documentation on request. First set the source of GitHub Pages to "GitHub Actions"
# in the settings of the repository.
name: Site

on: workflow_dispatch

permissions:
  contents: read

concurrency: site

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    # The tests need root to install Chromium.
    container: node:26-bookworm
    steps:
      - uses: actions/checkout@v5
      - uses: taiki-e/install-action@v2
        with:
          tool: mdbook
      - name: Build the site, and check its links and diagrams
        shell: bash
        run: |
          source .ci/tools.sh
          use_python requirements.txt
          pytest tests/system/book
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/book

  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v4
