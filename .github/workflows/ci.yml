name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    # `.ci/run` installs Debian's browsers and servers. The init process reaps the servers that tests kill.
    container:
      image: node:20-bookworm
      options: --init --shm-size 1g
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # Node 20 comes with npm 10, which cannot install Vite 8.
      - run: npm install --global npm@11
      # Firefox refuses to run as root if the home directory belongs to another user, as the runner's does.
      - run: HOME=/root .ci/run
