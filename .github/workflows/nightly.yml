# Runs make vulncheck, make faults and make matrix every night, and keeps the logs and the data of failed tests.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  vulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make vulncheck

  test:
    strategy:
      fail-fast: false
      matrix:
        target: [faults, matrix]
    runs-on: ubuntu-24.04
    # .ci/run installs Debian packages, so it runs as root in a Debian container. --init reaps orphaned test processes.
    container:
      image: buildpack-deps:bookworm
      options: --init --shm-size 8g
    timeout-minutes: 150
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
      - run: .ci/run ${{ matrix.target }}
      # An archive keeps the names and the times of the files.
      - if: failure()
        run: tar -czSf failures.tar.gz -C .build failures
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failures-${{ matrix.target }}
          path: failures.tar.gz
