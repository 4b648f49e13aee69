# make                lint and test
# make test           the tests of the packages and the conformance scripts; needs only Go. With RACE=1, as in CI, the
#                     tests of bridge and connector run with the race detector.
# make end-to-end     the tests of the whole server: commands, security, messaging, virtual hosts, deployment files,
#                     the cluster, the defects of nats-server, and a short fault test
# make interop        real client libraries and programs against a real server (.ci/run lists the Debian packages)
# make faults         the fault and crash tests (about 30 minutes). Run it after a change to delivery or storage. A
#                     failure means a broken promise, and leaves its seed, logs and data in .build/failures.
# make matrix         all other tests at full size: all STOMP versions, transports, deployments and clients, and the
#                     soak tests. It downloads and tests the oldest supported nats-server too. It then runs
#                     make bench-smoke and make race-under-load. Run it before a release.
# make helm-test      lints the Helm chart, and checks the resources that it renders (needs helm and promtool)
# make deploy-test    runs the guides' commands for the image, Compose and the chart on a Docker engine and a Kubernetes
#                     cluster that you name (see test/deploy/doc.go)
# make upgrade-check  the tests that must pass before nats-server is upgraded (needs the same as powercut)
# make rolling-upgrade
#                     builds the commit or tag PREVIOUS, and upgrades a cluster from it to this tree, node by node, with
#                     the load and the checks of the fault test (needs Linux and the git history; takes a few minutes)
# make powercut       simulates CUTS power cuts under load on XFS, and two thirds as many on ext4. It then runs the
#                     fault test with power cuts and full disks, and cuts the power of whole clusters (needs Linux,
#                     root, e2fsprogs and xfsprogs)
# make judges         records again how ActiveMQ and RabbitMQ respond, migrates messages from both, and compares
#                     them with natstomp on random sequences (needs Debian's activemq, libxstream-java,
#                     libjettison-java and rabbitmq-server)
# make screenshots    regenerates the pictures of the web UI in docs/images (takes 5 minutes; needs Node and Chromium)
# make fuzz T=20s     runs each fuzz target for T
# make bench          runs each benchmark COUNT times, for benchstat; BENCH and PKG select benchmarks
# make bench-scale    measures a broker with large backlogs, on one node and in a cluster (needs Linux, 6 GB of disk and
#                     about 35 minutes). SCALE=many/single/150 selects a situation, a deployment and a size (see
#                     test/bench/doc.go), and TEST_BINARY=path measures another natstomp executable
# make bench-peers    compares natstomp with RabbitMQ and ActiveMQ, and updates docs/benchmarks.md and the README (needs
#                     ActiveMQ, RabbitMQ 4.2, root and an idle machine; see that page); PART=queues, single, cluster or
#                     backlog runs one part, and BASELINE=path also measures another natstomp executable
# make vulncheck      looks for known vulnerabilities in the program, its modules and Go (needs network access)
# make dist           builds the release archives, Debian packages and Helm chart in dist/ (see deploy/release/build.sh)
# make docs           builds the documentation site in .build/site (needs npm, and micromamba or mkdocs-material)
# make fmt            formats the Go code and the web UI's JavaScript; like make lint, it needs npm
#
# TESTFLAGS is passed to go test, for example: make test TESTFLAGS='-v -run Requeue'. A target's own -run or -skip takes
# precedence.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:

GOLANGCI_VERSION   := 2.16.0
ACTIONLINT_VERSION := 1.7.12
BIOME_VERSION      := 2.6.13

GO         ?= go
GOLANGCI   ?= $(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$(GOLANGCI_VERSION)
ACTIONLINT ?= $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v$(ACTIONLINT_VERSION)
BIOME      ?= npx --yes @biomejs/biome@$(BIOME_VERSION)
TESTFLAGS  ?=
PKG        ?= ./...
T          ?= 20s
BENCH      ?= .
COUNT      ?= 6
CUTS       ?= 100
PART       ?=
SCALE      ?= .*
# The latest release, from which make rolling-upgrade starts.
PREVIOUS   ?= c47ccef9

# All targets except dist share these flags, and thus Go's build cache. With -trimpath, all clones share it too. Debug
# information costs compile time, and stack traces do not need it.
USER_GOFLAGS   := $(shell $(GO) env GOFLAGS)
export GOFLAGS := $(USER_GOFLAGS) -trimpath -buildvcs=false -gcflags=all=-dwarf=false -ldflags=-w
# With the race detector, each password check would otherwise take seconds.
export GOFLAGS += -gcflags=golang.org/x/crypto/blowfish=-race=false
# The race detector would otherwise sleep for a second when a process exits.
export GORACE += atexit_sleep_ms=0
export TEST_EVIDENCE ?= $(CURDIR)/.build/failures

# Tests that run the natstomp program get its path in TEST_BINARY, so it is built once for all packages. Go's test
# cache does not see changes to that program, so every run uses -count=1. make lint runs the analyzers of go vet. Tests
# often wait, so there is one more package at a time than there are cores.
CORES   := $(shell getconf _NPROCESSORS_ONLN)
BINARY  := $(CURDIR)/.build/natstomp
GOTEST   = TEST_BINARY='$(BINARY)' $(GO) test -count=1 -vet=off -p $$(($(CORES) + 1)) -parallel 4 $(TESTFLAGS)
LONGTEST = TEST_LONG=1 $(GOTEST) -p 1 -timeout 60m

# The slowest packages come first, so that they do not end up running alone.
WITH_RACE    := ./connector/... ./bridge/... ./test/gateway
WITHOUT_RACE := ./test/conformance ./authz/... ./cmd/natstomp/internal/... ./policies/... ./router/... ./test
END_TO_END   := ./test/operate ./test/cluster ./test/security ./test/messaging ./cmd/natstomp ./test/deploy ./test/field \
	./test/external ./test/natsserver ./test/soak ./test/fixture/... ./test/peers ./examples/...
# These tests of test/conformance run altered or generated scripts, and belong to make end-to-end.
DERIVED_SCRIPTS := Test(ConformanceInHost|SupportedHeadersTakeEffect|HeaderRows)
# These tests always run without the race detector. They count allocations, keep one goroutine busy, move many
# megabytes, or hit a known race in nats-server.
LARGE_TESTS   := PublisherWaitsForSlowFanout|DroppedMessagesAreReported|BurstReaches|StalledSubscribersShare|MemoryLimitHoldsBack
NO_RACE_TESTS := Test(.*Allocate|ByteByByte|AppendDecodeRoundTrip|NodesAddSubjectsConcurrently|$(LARGE_TESTS))
FAULT_TESTS   := Test(Faults|Crash)

# packages_with returns the packages among $(2) that have a test whose name starts with the pattern $(1).
packages_with = $$(grep -rlE --include='*_test.go' '^func $(1)' $(2:/...=) | xargs -n 1 dirname | sort -u)
# Interop tests need other people's clients and have their own target.
benchmark_packages = $$($(GO) list $(PKG) | grep -Ev '/test/interop(/|$$)')

.PHONY: all lint fmt binary test end-to-end interop faults matrix race-under-load upgrade-check \
	rolling-upgrade helm-test deploy-test judges powercut fuzz bench bench-smoke bench-scale bench-peers dist screenshots

all: lint test

lint:
	$(GOLANGCI) run ./...
	$(ACTIONLINT) .github/workflows/*.yml
	$(BIOME) check --error-on-warnings

fmt:
	$(GOLANGCI) fmt ./...
	$(BIOME) check --write --linter-enabled=false

binary:
	$(GO) build -o '$(BINARY)' ./cmd/natstomp

# The compiler and the many short-lived servers would spend a quarter of their time collecting garbage.
test: export GOGC ?= 400
test: binary
ifeq ($(RACE),1)
	$(GOTEST) -skip '^$(DERIVED_SCRIPTS)' $(WITHOUT_RACE)
	$(GOTEST) -race -skip '^$(NO_RACE_TESTS)' $(WITH_RACE)
	$(GOTEST) -run '^$(NO_RACE_TESTS)' $(call packages_with,$(NO_RACE_TESTS),$(WITH_RACE))
else
	$(GOTEST) -skip '^$(DERIVED_SCRIPTS)' $(WITHOUT_RACE) $(WITH_RACE)
endif

end-to-end: binary
	$(GOTEST) $(END_TO_END)
	$(GOTEST) -run '^$(DERIVED_SCRIPTS)' ./test/conformance

interop: binary
	$(GOTEST) -timeout 15m ./test/interop/...

faults: binary
	$(LONGTEST) -run '^$(FAULT_TESTS)' $(call packages_with,$(FAULT_TESTS),.)

matrix: binary
	$(LONGTEST) -skip '^$(FAULT_TESTS)' ./...
	$(MAKE) bench-smoke race-under-load

# Runs the tests that CI runs without the race detector with it, beside a busy loop. A slow server takes rare paths.
race-under-load: BINARY := $(CURDIR)/.build/race/natstomp
race-under-load:
	$(GO) build -race -o '$(BINARY)' ./cmd/natstomp
	while :; do :; done & trap "kill $$!" EXIT; \
		$(GOTEST) -race -p 1 -timeout 30m -skip '^$(NO_RACE_TESTS)' $(WITHOUT_RACE) $(END_TO_END)

helm-test:
	$(GOTEST) -run '^TestHelm' ./test/deploy -helm helm

# Each command has its own timeout. That of go test would skip the cleanup.
deploy-test: binary
	$(GOTEST) -v -timeout 0 -run '^TestDeploy$$/$(PART)' ./test/deploy -helm helm -deploy

upgrade-check: binary
	$(LONGTEST) ./test/natsserver ./bridge/... ./cmd/natstomp ./test/messaging ./test/cluster ./test/external ./test/soak
	$(LONGTEST) -run '^TestCrashWhileCreatingAndDeleting$$' ./test/operate
	$(MAKE) powercut

# The old source is removed at once, because other targets search the whole tree for tests.
rolling-upgrade: OLD := $(CURDIR)/.build/previous
rolling-upgrade: binary
	rm -rf '$(OLD)'
	mkdir -p '$(OLD)/source'
	trap "rm -rf '$(OLD)/source'" EXIT; \
		git archive '$(PREVIOUS)' | tar -x -C '$(OLD)/source'; \
		$(GO) build -C '$(OLD)/source' -o '$(OLD)/natstomp' ./cmd/natstomp
	TEST_LONG=1 TEST_BINARY='$(OLD)/natstomp' TEST_UPGRADE_BINARY='$(BINARY)' $(GO) test -count=1 -vet=off -v \
		-timeout 30m ./test/cluster $(TESTFLAGS) -run '^TestRollingUpgrade$$' | tee '$(OLD)/test.log'
	@grep -q '^--- PASS: TestRollingUpgrade' '$(OLD)/test.log' || { echo 'TestRollingUpgrade did not run' >&2; exit 1; }

# The test starts and stops both brokers itself, on loopback. Review git diff afterwards.
judges:
	$(GO) test -count=1 -run 'TestRecord|TestMove|TestBench' -timeout 30m ./test/interop/judges -record activemq,rabbitmq,natstomp
	$(GO) test -count=1 -v -run TestDifferential -timeout 30m ./test/interop/judges -compare activemq,rabbitmq
	$(GO) test -count=1 -v -timeout 30m ./test/interop/migration -brokers activemq,rabbitmq

powercut: binary
	$(GOTEST) -v -timeout 60m ./test/powercut -cuts $(CUTS)
	$(LONGTEST) -v -run '^TestFaults(Grow)?$$|^TestPowerCut|^TestFrozenDisk' ./test/cluster -disks

MKDOCS_MATERIAL_VERSION := 9.7.6
MERMAID_VERSION         := 12.4.0
MKDOCS ?= $(if $(shell command -v micromamba),.build/mkdocs-$(MKDOCS_MATERIAL_VERSION)/bin/mkdocs,mkdocs)

.PHONY: docs
docs: $(filter .build/%,$(MKDOCS))
	npm install --prefix .build/mermaid --prefer-offline --no-audit --ignore-scripts @mermaid-js/tiny@$(MERMAID_VERSION)
	NO_MKDOCS_2_WARNING=1 $(MKDOCS) build --config-file deploy/site/mkdocs.yml

.build/mkdocs-%/bin/mkdocs:
	micromamba create --quiet --yes --no-pyc --prefix '$(CURDIR)/.build/mkdocs-$*' --channel conda-forge mkdocs-material=$*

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

# Checks that the benchmarks still run. The figures are meaningless. BenchmarkIsolation would only repeat TestIsolation.
bench-smoke: binary
	TEST_BINARY='$(BINARY)' $(GO) test -run '^$$' -bench '$(BENCH)' -skip '^BenchmarkIsolation$$' \
		-benchtime 20x -timeout 30m $(benchmark_packages)

bench-scale: $(if $(TEST_BINARY),,binary)
	TEST_BINARY='$(abspath $(or $(TEST_BINARY),$(BINARY)))' $(GO) test ./test/bench -run '^$$' -benchtime 1ns -timeout 0 \
		-bench '^BenchmarkScale$$/^(${subst /,)$$/^(,${SCALE}})$$' -scale $(TESTFLAGS)

bench-peers: binary
	TEST_BINARY='$(BINARY)' $(GO) run ./test/peers -part '$(PART)' -baseline '$(BASELINE)'

GOVULNCHECK_VERSION := 1.11.0
GOVULNCHECK ?= $(GO) run golang.org/x/vuln/cmd/govulncheck@v$(GOVULNCHECK_VERSION)

.PHONY: vulncheck
vulncheck:
	$(GOVULNCHECK) ./cmd/natstomp ./connector

dist:
	GO='$(GO)' GOFLAGS='$(USER_GOFLAGS)' deploy/release/build.sh
