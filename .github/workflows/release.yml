# Builds the packages. For a tag, it attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container:
      # The programs need the builder's glibc or a newer one, so this is old on purpose.
      image: ubuntu:22.04
      options: --init
    timeout-minutes: 240
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - name: Install the tools
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends build-essential ca-certificates curl git rpm
          curl --proto =https --fail --silent --show-error https://sh.rustup.rs |
            sh -s -- -y --default-toolchain "$RUSTUP_TOOLCHAIN" --profile minimal
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the crates' version
        if: github.ref_type == 'tag'
        run: |
          version=$(cargo pkgid --package mesos-cli | sed 's/.*@//')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "the crates have the version $version; change it, or use the tag v$version" >&2
            exit 1
          fi
      - name: Build the packages
        run: cli/packaging/build deb rpm tar
      - name: Run a task with the packaged program
        run: |
          tar -xzf target/packages/mesos-*.tar.gz -C "$RUNNER_TEMP" --strip-components=1
          timeout 120 "$RUNNER_TEMP/bin/mesos" run 'echo hello' | grep -x hello
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ runner.arch }}
          path: target/packages/
          if-no-files-found: error

  release:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -- *.deb *.rpm *.tar.gz >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Mesos ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)." ./*
