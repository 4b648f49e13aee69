# Opens one pull request a month for the Go modules, and one for the actions. nats-server and Go itself are upgraded by
# hand: see make upgrade-check, and the steps of a release in CONTRIBUTING.md.
version: 2
updates:
  - package-ecosystem: gomod
    directory: /
    schedule:
      interval: monthly
    groups:
      modules:
        patterns: ["*"]
    ignore:
      - dependency-name: github.com/nats-io/nats-server/v2
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
