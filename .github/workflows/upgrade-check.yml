# Runs make upgrade-check every week with the newest nats-server, which a program that embeds natstomp can select.
name: Newest nats-server

on:
  schedule:
    - cron: "43 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    # The power cut tests need root and loop devices, so this job does not run in a container.
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The newest nats-server may need a newer Go than go.mod names.
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          check-latest: true
          cache: false
      - run: sudo apt-get update && sudo apt-get install -y e2fsprogs xfsprogs
      - run: go get github.com/nats-io/nats-server/v2@latest && go mod tidy && git diff go.mod
      # natstomp relies on the internals only of the versions in this list.
      - run: |
          version=$(go list -m -f '{{.Version}}' github.com/nats-io/nats-server/v2)
          sed -i "/^var verifiedServerVersions/s/}/, \"${version#v}\"}/" bridge/broker/server_version.go
      - run: sudo env "PATH=$PATH" make upgrade-check
      # An archive keeps the names and the times of the files.
      - if: failure()
        run: sudo tar -czSf failures.tar.gz -C .build failures
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failures
          path: failures.tar.gz
