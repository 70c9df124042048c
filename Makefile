# Start with `make demo` and `make test`. `make help` lists the targets.
GO       ?= go
BIN      := bin
VERSION  ?= $(shell sed -n 's/^const Number = "\(.*\)"/\1/p' internal/release/release.go)
RELEASE  := github.com/kvd-db/kvd/internal/release
LDFLAGS   = -X $(RELEASE).version=$(VERSION) -X $(RELEASE).commit=$(COMMIT)
# The compiler optimizes the binaries for this CPU profile, which `make profile` renews. PGO=off builds faster.
PGO      ?= cmd/kvd/cpu.pgo
TOOL     := $(GO) tool -modfile=tools/go.mod
SEEDS    ?= 20
DURATION ?= 60s
SEED     ?= 1
# Without cgo, the binaries run even in an empty image. The storage engine then keeps its caches on the Go heap.
export CGO_ENABLED ?= 0

# No target is a file.
.PHONY: $(shell sed -n 's/^\([a-z][a-z0-9-]*\):.*/\1/p' Makefile)

help: ## list the targets; docs/internals/testing.md lists the scripts of further suites
	@sed -n 's/^\([a-z0-9-]*\):.*## /\1 — /p' Makefile

# With the same flags, the demo and the tests compile their dependencies only once.
ifeq ($(filter-out demo brokers test quick,$(MAKECMDGOALS)),)
PGO := off
export GOFLAGS := $(shell $(GO) env GOFLAGS) -trimpath
endif

build: ## build bin/kvd and bin/kvcli
	$(GO) build -trimpath -pgo=$(PGO) -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/kvd ./cmd/kvcli

PREFIX ?= /usr/local
install: build ## install kvd and kvcli in PREFIX/bin (default /usr/local/bin)
	mkdir -p "$(DESTDIR)$(PREFIX)/bin"
	install -m 755 $(BIN)/kvd $(BIN)/kvcli "$(DESTDIR)$(PREFIX)/bin"

demo: build ## start a three-node cluster and kill a node under load; Ctrl-C stops it, ARGS=--once exits when done
	$(BIN)/kvd demo $(ARGS)

brokers: build ## run a Kafka-style control plane, and kill a broker, the controller and a node; ARGS=--once exits when done
	$(GO) build -trimpath -o $(BIN)/controlplane ./examples/controlplane
	$(BIN)/controlplane --kvd $(BIN)/kvd $(ARGS)

CORES = $(shell getconf _NPROCESSORS_ONLN)
TEST  = $(GO) test -tags invariants -vet=off
# Many tests wait for timers or processes, so run more packages in parallel than there are CPUs.
JOBS ?= $(shell expr 2 \* $(CORES))
# Long tests and long packages mark themselves: see internal/testkit/testenv/long.go.
SKIP_LONG = SKIP_LONG_TESTS=1
SEARCH    = grep -r --include='*_test.go' --exclude-dir=bin --exclude-dir=.git
packages-with = $(sort $(patsubst %/,%,$(dir $(shell $(SEARCH) -l '$(1)' .))))
long-packages  = $(call packages-with,testenv\.LongPackage.)
heavy-packages = $(call packages-with,testenv\.LongPackage.*// heavy)
long-tests     = $$($(SEARCH) -h -B1 'testenv\.Long(t)' . | sed -n 's/^func \(Test[^(]*\).*/\1/p' | paste -sd '|' -)

# The longest packages start first. Go's test cache is disabled, because it does not know that the tests on
# real processes depend on the binaries.
test: ## run the tests, including those on real processes, except the long ones
	$(SKIP_LONG) $(TEST) -p $(JOBS) -count=1 -timeout 40m ./test/system/membership ./client/kvtest ./test/repo/docs ./internal/sim $$($(GO) list ./... | grep -vxF "$$($(GO) list $(long-packages))")
	$(GO) test -C client/kvotel -tags invariants -vet=off ./...
	$(GO) test -C tools -vet=off ./...

test-long: ## run the remaining tests: upgrades, faults, slow and full disks, full memory, and long simulations
	$(TEST) -p $(JOBS) -count=1 -timeout 30m ./test/compat/upgrade ./test/system/slowio ./test/system/health ./test/system/transactions $(filter-out $(heavy-packages),$(long-packages))
	$(TEST) -count=1 -timeout 20m $(heavy-packages)
	$(TEST) -count=1 -timeout 30m -run "^($(long-tests))\$$" ./internal/sim $(call packages-with,testenv\.Long.t)
	$(GO) test -vet=off -run InsideARangeDeletion ./mvcc

quick: ## run the short tests, without those on real clusters
	$(SKIP_LONG) $(TEST) -p $$((2 * $(JOBS))) -short $$($(GO) list ./... | grep -v /kvd/test/) ./test/repo/arch ./test/repo/docs ./test/checkers/planted/bugs

check: api ## check formatting, vet, staticcheck, API compatibility, generated code and cross-compilation
	@out=$$($(TOOL) gofumpt -l $$(git ls-files -co --exclude-standard '*.go' | grep -v '\.pb\.go$$')); if [ -n "$$out" ]; then echo "not formatted by gofumpt:"; echo "$$out"; exit 1; fi
	$(GO) vet ./...
	$(TOOL) staticcheck ./...
	staticcheck=$$($(TOOL) -n staticcheck) && cd client/kvotel && $(GO) vet ./... && "$$staticcheck" ./...
	$(GO) run -C tools ./protogen -check
	@$(MAKE) --no-print-directory cross PGO=off PLATFORMS="linux/arm64 darwin/arm64"
	CGO_ENABLED=0 GOOS=windows GOARCH=amd64 $(GO) build ./client ./client/tuple

api: ## check with apidiff that programs written for the last release still compile
	$(GO) run -C tools ./api

generate: ## regenerate proto/*/*.pb.go, and copy the alerts and the dashboard into the chart
	$(GO) run -C tools ./protogen
	cp docs/monitoring/alerts.yml docs/monitoring/dashboard.json packaging/helm/kvd

PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
# These binaries depend only on the source tree and the Go release. Go's own VCS stamp is disabled, because it
# differs between a clone and a worktree, and when there are untracked files.
COMMIT = $(shell git describe --always --abbrev=40 --exclude='*' --dirty=+changes 2>/dev/null)
PINNED = CGO_ENABLED=0 GOFLAGS=-buildvcs=false GOWORK=off GOAMD64=v1 GOARM64=v8.0 GOFIPS140=off
PACK = $(PINNED) GOOS= GOARCH= $(GO) run -trimpath ./packaging/pack -version '$(VERSION)' -bin $(BIN)
cross: ## build bin/OS-ARCH/kvd and kvcli for all PLATFORMS, without cgo, and their license notices and bill of materials
	@for p in $(PLATFORMS); do os=$${p%/*} arch=$${p#*/}; echo "building for $$p"; \
		$(PINNED) GOOS=$$os GOARCH=$$arch $(GO) build -trimpath -pgo=$(PGO) -ldflags '$(LDFLAGS)' -o $(BIN)/$$os-$$arch/ ./cmd/kvd ./cmd/kvcli || exit 1; \
		chmod 755 $(BIN)/$$os-$$arch/kvd $(BIN)/$$os-$$arch/kvcli || exit 1; done
	@$(PACK) -describe $(PLATFORMS)

SOURCE_DATE_EPOCH ?= $(shell git log -1 --no-show-signature --format=%ct 2>/dev/null || echo 0)
dist: cross ## build a reproducible archive for each of PLATFORMS, and SHA256SUMS, in dist/
	rm -f dist/kvd-*.tar.gz dist/SHA256SUMS
	@$(PACK) -time $(SOURCE_DATE_EPOCH) -out dist $(PLATFORMS)

IMAGE ?= kvd
release: ## build the archives, image, chart and wheel of VERSION in dist/; the chart refers to the repository IMAGE
	VERSION='$(VERSION)' IMAGE='$(IMAGE)' PLATFORMS='$(PLATFORMS)' SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) packaging/release.sh

LIMITS = $(GO) run ./test/checkers/limits/run
sim: build ## simulate seed SEED of every scenario; then SEEDS seeds each of random faults for DURATION, lasting faults, wrong directories, regions and random limits
	names=$$($(BIN)/kvd sim --list) && echo "$$names" | xargs -n 1 -P $(CORES) $(BIN)/kvd sim --seed $(SEED) --scenario
	$(BIN)/kvd sim --seed $(SEED) --seeds $(SEEDS) --duration $(DURATION)
	printf '%s\n' lasting lasting-five lasting-bare lasting-seven | xargs -n 1 -P $(CORES) $(BIN)/kvd sim --seed $(SEED) --seeds $(SEEDS) --scenario
	printf 'boot-%s\n' founding restoring copies grown foreign recovered | xargs -n 1 -P $(CORES) $(BIN)/kvd sim --seed $(SEED) --seeds $$((10 * $(SEEDS))) --scenario
	$(BIN)/kvd sim --list | grep -E '^regions-|^lasting-regions' | xargs -n 1 -P $(CORES) $(BIN)/kvd sim --seed $(SEED) --seeds $(SEEDS) --scenario
	$(LIMITS) -seed $(SEED) -seeds $(SEEDS) -scenario lasting-bare sim
	$(LIMITS) -seed $(SEED) -seeds $(SEEDS) sim

FUZZTIME ?= 20s
fuzz: ## run every fuzz function for FUZZTIME (default 20s); FUZZ=REGEXP selects some, and ARGS=-test.parallel=1 uses one CPU
	GO='$(GO)' FUZZTIME='$(FUZZTIME)' test/checkers/fuzz.sh $(ARGS)

endurance: ## check that nothing piles up in 30 shortened retention periods, and draw bin/endurance.svg; needs promtool
	test/checkers/endurance/test.sh $(ARGS)

same: ## check that a refactoring leaves the simulator's digests unchanged in all scenarios; OLD=commit
	$(GO) run ./test/checkers/same $(OLD)

PLANTED = -overlay $(BIN)/_planted/overlay.json
mutants: ## check that the tests or the simulator detect every planted bug in test/checkers/planted/bugs
	$(GO) run ./test/checkers/planted/overlay $(BIN)/_planted
	$(GO) test $(PLANTED) -tags mutants -run Mutant ./internal/core ./partition ./partition/view ./replication ./txn ./internal/node ./mvcc ./internal/wal ./internal/recovery/witness ./internal/lifecycle ./internal/transport/route ./internal/resource/overload ./internal/expiry/index/sweep ./internal/host/link ./internal/etcd/api ./client ./client/kvtest ./internal/router/routing ./internal/cli ./internal/backup
	$(GO) build $(PLANTED) -tags mutants -o $(BIN)/kvd-mutants ./cmd/kvd
	names=$$($(BIN)/kvd-mutants sim mutants --list) && echo "$$names" | xargs -n 1 -P $(CORES) $(BIN)/kvd-mutants sim mutants
	$(GO) build $(PLANTED) -tags mutants -o $(BIN)/_mutants/ ./cmd/kvd ./cmd/kvcli
	KVD_TEST_BINARIES="$(abspath $(BIN))/_mutants" $(GO) test $(PLANTED) -tags mutants -count=1 -timeout 20m -run Mutant ./test/checkers/conformance ./test/compat/upgrade
	$(LIMITS) -bin $(BIN)/_limits-mutants -mutant FollowerLocksCut -scenario parallel-scans -seed 1 -seeds 100 sim

bench-etcd: build ## compare kvd with etcd 3.7, three nodes each, on this machine; ARGS="-points transactions", ARGS="-points etcd", ARGS=-tls, ARGS="-delay 0.5ms", ARGS="-failover 20", ARGS=-bad-day, ARGS="-overload DIR", ARGS=-contention, ARGS="-orders -scale 0.05", ARGS="-baseline BINARY"
	cd bench/etcd && $(GO) run ./compare -kvd ../../bin/kvd $(ARGS)

profile: ## renew the CPU profile for which kvd is compiled; do so before a release
	$(MAKE) bench-etcd PGO=off ARGS="-sides kvd -stages -profile ../../cmd/kvd/cpu.pgo -rounds 1 -seconds 4 -keys 10000 -scale 0.05 -rest 300ms \
		-points put64,get64,scan100,tx2one,tx2cross,ycsb-a,warehouse,etcd-put64,etcd-get64,etcd-update64,etcd-watched64,etcd-scan100,etcd-put1"

nightly: ## run every checker on fresh seeds, the planted bugs, the fuzz functions and the suites of other projects; DURATION and SEEDS apply to each
	.ci/nightly

clean: ## remove bin/ and dist/
	rm -rf $(BIN) dist
