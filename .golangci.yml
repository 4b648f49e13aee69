# golangci-lint v2. The version is pinned in the Makefile.
version: "2"

run:
  timeout: 10m
  tests: true

issues:
  # All remarks, also several on one line: otherwise one can hide an import violation beside it.
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false

linters:
  default: none
  enable:
    - bodyclose
    - errcheck
    - errorlint
    - gosec
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - revive
    - staticcheck
    - unused

  settings:
    errcheck:
      exclude-functions:
        - (net.Conn).Close
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
    gosec:
      # Only what neither the compiler, nor a test, nor another linter here would show.
      includes:
        - G101 # Secrets in the source.
        - G103 # Use of unsafe: each one gives its reason.
        - G112 # HTTP server without a read header time-out (slowloris).
        - G114 # HTTP server without any time-out.
        - G302 # Files that others may read.
        - G402 # TLS settings that verify nothing or are too old.
        - G404 # Guessable random numbers.
        - G501 # MD5.
        - G505 # SHA-1.
    nolintlint:
      require-explanation: true
      require-specific: true
      allow-unused: false
    revive:
      rules:
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: errorf
        - name: exported
        - name: package-comments
        - name: receiver-naming
        - name: superfluous-else
        - name: unreachable-code
        - name: var-naming

  exclusions:
    generated: strict
    rules:
      # Tests open throw-away files, draw random input and drop errors of clean-up.
      - path: _test\.go
        linters: [gosec, bodyclose]
      - path: _test\.go
        linters: [errcheck]
        source: "defer |t\\.Cleanup|Close\\("
      # A package of tests only has no place for a package comment.
      - path: _test\.go
        linters: [revive]
        text: "package-comments|exported"

formatters:
  enable:
    - gofumpt
    - goimports
  settings:
    gofumpt:
      module-path: github.com/natstomp/natstomp
      extra-rules: false
    goimports:
      local-prefixes:
        - github.com/natstomp/natstomp
