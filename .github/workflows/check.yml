name: One long check

on:
  workflow_call:
    inputs:
      name:
        description: A unique name for the logs.
        type: string
        required: true
      command:
        type: string
        required: true

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    # The checks install Debian's servers as root, and create network namespaces.
    container:
      image: python:3.14-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Some checks install earlier releases from the history.
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v3
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: tests/support/servers/install_from_debian
      - run: ${{ inputs.command }}
        timeout-minutes: 330 # This leaves time to upload the logs of a check that hangs.
      - if: failure()
        uses: ./.github/actions/keep-logs
        with:
          name: ${{ inputs.name }}
