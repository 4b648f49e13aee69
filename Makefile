# make                lint and test
# make test           the fast, deterministic tests; needs only Go
# make test-full      those and the slower tests, with the race detector
# make test-long      everything at full size: the whole conformance matrix, soak, cluster and kill tests, and all
#                     bounds on elapsed time. Run it on an idle machine before a release, and after a change to
#                     delivery or storage.
# make interop        real client libraries and programs against a real server (.ci/run lists the Debian packages)
# make helm-test      lints the Helm chart, and runs its pods as plain processes (needs helm and promtool)
# make upgrade-check  the tests that must pass before nats-server is upgraded (needs the same as powercut)
# make powercut       simulates CUTS power cuts under load on XFS, and two thirds as many on ext4. It then runs the
#                     fault test with power cuts and full disks (needs Linux, root, e2fsprogs and xfsprogs)
# make judges         records again how ActiveMQ and RabbitMQ respond, migrates messages from both, and compares
#                     them with natstomp on random sequences (needs Debian's activemq, libxstream-java,
#                     libjettison-java and rabbitmq-server)
# make screenshots    regenerates the pictures of the web UI in docs/images (takes 5 minutes; needs Node and Chromium)
# make fuzz T=20s     runs each fuzz target for T
# make bench          runs each benchmark COUNT times, for benchstat; BENCH and PKG select benchmarks
# make bench-peers    compares natstomp with RabbitMQ and ActiveMQ, and updates docs/benchmarks.md and the README (needs
#                     ActiveMQ, RabbitMQ 4.2 and an idle machine; see that page); PART=single or PART=cluster runs one part,
#                     and BASELINE=path also measures another natstomp executable
# make dist           builds the release archives, Debian packages and Helm chart in dist/ (see deploy/release/build.sh)
# make fmt            formats the code
#
# TESTFLAGS is passed to go test, for example: make test TESTFLAGS='-v -run Requeue'

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:

# Choose versions that conda-forge has; see prebuilt-linters.
GOLANGCI_VERSION   := 2.12.2
ACTIONLINT_VERSION := 1.7.12

GO         ?= go
GOLANGCI   ?= $(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$(GOLANGCI_VERSION)
ACTIONLINT ?= $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v$(ACTIONLINT_VERSION)
TESTFLAGS  ?=
PKG        ?= ./...
T          ?= 20s
BENCH      ?= .
COUNT      ?= 6
CUTS       ?= 100
PART       ?=

# Tests that run the natstomp program get its path in TEST_BINARY, so it is built once for all packages. Go's test
# cache does not see changes to that program, so every run uses -count=1.
BINARY      := $(CURDIR)/.build/natstomp
RACE_BINARY := $(CURDIR)/.build/race/natstomp
# make lint runs the analyzers of go vet.
GOTEST       = $(GO) test -count=1 -vet=off -parallel 8 $(TESTFLAGS)
# GORACE turns off the second that the race detector sleeps when each test binary exits.
RACE_TEST    = TEST_BINARY='$(RACE_BINARY)' GORACE="$${GORACE:-} atexit_sleep_ms=0" \
	$(GO) test -count=1 -vet=off -race -parallel 4 -timeout 10m $(TESTFLAGS)

PRODUCT    := ./authz/... ./bridge/... ./cmd/... ./connector/... ./examples/... ./policies/... ./router/...
FAST       := ./test/conformance $(PRODUCT) ./test/fixture/... ./test/peers ./test/messaging ./test/security
# This package checks the source files and the docs, so the race detector has nothing to find in it.
SOURCES    := ./test
END_TO_END := ./test/operate ./test/field ./test/deploy
# These load the machine or measure time, so the long tier runs them one package at a time.
LOAD       := ./test/cluster ./test/external ./test/soak
# These run many processes at once, which would starve a package that runs beside them with the race detector.
MANY_PROCESSES := ./test/conformance ./test/operate

# Interop tests need other people's clients and have their own target.
benchmark_packages = $$($(GO) list $(PKG) | grep -Ev '/test/interop(/|$$)')

.PHONY: all lint fmt prebuilt-linters binary race-binary race-packages test test-full test-long interop upgrade-check \
	helm-test judges powercut fuzz bench bench-smoke bench-peers dist screenshots

all: lint test

lint:
	$(GOLANGCI) run ./...
	$(ACTIONLINT) .github/workflows/*.yml

fmt:
	$(GOLANGCI) fmt ./...

# .ci/run installs these builds if it can, because compiling the linters takes two minutes.
prebuilt-linters:
	micromamba create --quiet --yes --prefix '$(CURDIR)/.build/linters' --channel conda-forge \
		golangci-lint=$(GOLANGCI_VERSION) actionlint=$(ACTIONLINT_VERSION)

binary:
	$(GO) build -o '$(BINARY)' ./cmd/natstomp

race-binary:
	$(GO) build -race -o '$(RACE_BINARY)' ./cmd/natstomp

# Compiles the packages of test-full into Go's build cache.
race-packages: race-binary
	$(GO) list -race -export -test $(LOAD) $(FAST) $(END_TO_END) >/dev/null

test: binary
	TEST_BINARY='$(BINARY)' $(GOTEST) -short -timeout 5m $(FAST) $(SOURCES)

# With the race detector, more tests at once are no faster on two cores. They only slow each other down, until the time
# limits of the server expire.
test-full: race-binary
	$(RACE_TEST) -p 1 $(MANY_PROCESSES)
	$(RACE_TEST) $(filter-out $(MANY_PROCESSES),$(LOAD) $(FAST) $(END_TO_END))

test-long: binary
	TEST_BINARY='$(BINARY)' TEST_LONG=1 $(GOTEST) -p 1 -timeout 60m $(FAST) $(SOURCES) $(END_TO_END) $(LOAD)
	$(MAKE) bench-smoke

# Some of these tests bound elapsed time, so the packages run one at a time.
interop: binary
	TEST_BINARY='$(BINARY)' $(GO) test -count=1 -vet=off -p 1 -parallel 4 -timeout 15m $(TESTFLAGS) ./test/interop/...

helm-test: binary
	TEST_BINARY='$(BINARY)' $(GOTEST) -timeout 5m -run '^TestHelm' ./test/deploy -helm helm

upgrade-check: binary
	TEST_BINARY='$(BINARY)' TEST_LONG=1 $(GOTEST) -p 1 -timeout 60m ./bridge/... ./test/messaging $(LOAD)
	$(MAKE) powercut

# The test starts and stops both brokers itself, on loopback. Review git diff afterwards.
judges:
	$(GO) test -count=1 -run 'TestRecord|TestMove|TestBench' -timeout 30m ./test/interop/judges -record activemq,rabbitmq,natstomp
	$(GO) test -count=1 -v -run TestDifferential -timeout 30m ./test/interop/judges -compare activemq,rabbitmq
	$(GO) test -count=1 -v -timeout 30m ./test/interop/migration -brokers activemq,rabbitmq

powercut: binary
	$(GO) test -count=1 -v -timeout 60m ./test/powercut -cuts $(CUTS)
	TEST_BINARY='$(BINARY)' TEST_LONG=1 $(GO) test -count=1 -v -timeout 60m -run '^TestFaults$$|^TestPowerCut' ./test/cluster -disks \
		-logs '$(CURDIR)/.build/fault-logs'

screenshots: binary
	TEST_BINARY='$(BINARY)' $(GO) test -count=1 -run '^TestScreenshots$$' ./test/interop \
		-screenshots '$(CURDIR)/docs/images' $(TESTFLAGS)

# The go command fuzzes one target of one package at a time.
fuzz:
	@grep -ro --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sort | while IFS=: read -r file target; do \
		echo "== $$(dirname "$$file") $${target#func }"; \
		$(GO) test -run '^$$' -fuzz "^$${target#func }$$" -fuzztime $(T) "$$(dirname "$$file")" </dev/null; \
	done

bench:
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -count $(COUNT) -timeout 60m $(benchmark_packages)

# Checks that the benchmarks still run. The figures are meaningless.
bench-smoke: binary
	TEST_BINARY='$(BINARY)' $(GO) test -run '^$$' -bench '$(BENCH)' -benchtime 20x -timeout 30m $(benchmark_packages)

bench-peers: binary
	TEST_BINARY='$(BINARY)' $(GO) run ./test/peers -part '$(PART)' -baseline '$(BASELINE)'

dist:
	GO='$(GO)' deploy/release/build.sh
