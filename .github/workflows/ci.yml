name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  quick:
    name: lint, types and quick tests
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          # `test:repeat` finds the changed tests in the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - run: .ci/run quick
      - run: npm pack --ignore-scripts
      - uses: actions/upload-artifact@v7
        with:
          name: package
          path: resumable-bus-*.tgz
          if-no-files-found: error

  # On Linux, the smoke test is part of `heavy`.
  smoke:
    needs: quick
    strategy:
      fail-fast: false
      matrix:
        os: [windows-latest, macos-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@v8
        with:
          name: package
      - run: node test/smoke/run.mjs resumable-bus-*.tgz
        shell: bash

  test:
    name: ${{ matrix.job }}
    needs: quick
    strategy:
      fail-fast: false
      matrix:
        job: [heavy, servers, hosts, versions]
    runs-on: ubuntu-latest
    timeout-minutes: 45
    # `.ci/run` installs Debian's browsers and servers. The init process reaps the servers that tests kill.
    container:
      image: node:26-bookworm
      options: --init --shm-size 1g
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # Firefox refuses to run as root if the home directory belongs to another user, as the runner's does.
      - run: HOME=/root .ci/run ${{ matrix.job }}
