name: Tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The tests install Debian's servers as root and create network namespaces.
    container:
      image: python:3.14-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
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
      - run: make types test-all
      - if: failure()
        uses: ./.github/actions/keep-logs
        with:
          name: linux

  sanitizers:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - run: make sanitizers

  versions:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: python:3.14-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
      # uv downloads this version of Python. Tests whose servers are missing are skipped.
      - run: CI=false make versions NEWEST_PYTHON=3.15
      - if: failure()
        uses: ./.github/actions/keep-logs
        with:
          name: versions

  # The two commands of the README.
  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - run: |
          set -m
          make run &
          until nc -z 127.0.0.1 9092; do kill -0 "$!"; sleep 1; done
          echo paid | .venv/bin/tidings produce payments
          .venv/bin/tidings consume payments | grep paid
          kill -- "-$!"
      - run: make test

  portable:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - if: runner.os == 'Windows'
        run: choco install make
      - run: make portable PYTHON=python
