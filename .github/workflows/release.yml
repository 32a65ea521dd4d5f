# A tag vVERSION builds the archive, the Debian package and the container image, and attaches them
# to a draft release. A maintainer publishes the draft.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  archives:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The program needs the glibc of this system, or a newer one.
    container: rust:1-bookworm
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - name: Check that the tag names the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -qq
          apt-get install -qq --no-install-recommends build-essential debhelper python3
      - name: Build, with the author of the commit as the maintainer of the package
        run: DEBFULLNAME=$(git log -1 --format=%an) DEBEMAIL=$(git log -1 --format=%ae) deploy/release
      - shell: bash
        run: |
          source .ci/tools.sh
          use_python requirements.txt
          DEB_INSTALL=1 DEB_PACKAGE=$(realpath target/dist/*.deb) pytest tests/system/deploy/test_debian.py
      - uses: actions/upload-artifact@v4
        with:
          name: archives
          path: target/dist/grapevine*

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - name: Build the image, and save it for `docker load`
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build --file deploy/docker/Dockerfile --tag grapevine --tag "grapevine:$version" .
          test "$(docker run --rm grapevine --version)" = "grapevine $version"
          docker save grapevine | gzip >"grapevine-$version-image-$(uname -m).tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: image
          path: grapevine-*.tar.gz

  draft:
    needs: [archives, image]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum grapevine* >SHA256SUMS
          changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag \
            --notes "Read the [changelog]($changelog) before you upgrade." grapevine* SHA256SUMS
