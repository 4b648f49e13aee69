# Runs .ci/run for every pull request and every push to main. The release workflow also calls this workflow.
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
    runs-on: ubuntu-24.04
    # .ci/run installs Debian packages, so it runs as root in a Debian container. --init reaps orphaned test processes.
    container:
      image: buildpack-deps:bookworm
      options: --init
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: .ci/run
