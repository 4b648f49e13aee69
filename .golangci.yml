# golangci-lint v2. The version is pinned in the Makefile.
version: "2"

run:
  timeout: 10m
  tests: true

issues:
  # Report every issue, including several on one line. Otherwise one issue could hide an import violation.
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
    misspell:
      ignore-rules: [mosquitto]
    errcheck:
      exclude-functions:
        - (net.Conn).Close
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
    gosec:
      # Enable only the checks that the compiler, the tests and the other linters do not cover.
      includes:
        - G101 # Hard-coded credentials.
        - G103 # Use of unsafe. Each use must state its reason.
        - G112 # HTTP server without a read header timeout (slowloris).
        - G114 # HTTP server without any timeout.
        - G302 # Files that other users can read.
        - G402 # TLS settings that skip verification or allow obsolete versions.
        - G404 # Predictable random numbers.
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
      # Tests open temporary files, generate random input and ignore cleanup errors.
      - path: _test\.go
        linters: [gosec, bodyclose]
      - path: _test\.go
        linters: [errcheck]
        source: "defer |t\\.Cleanup|Close\\("
      # A package that contains only tests has no file for a package comment.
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
