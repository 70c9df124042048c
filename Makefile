# kvd. The two commands for a fresh machine are `make demo` and `make test`.
GO       ?= go
BIN      := bin
VERSION  ?= $(shell git describe --tags --always --abbrev=7 --dirty 2>/dev/null || echo devel)
LDFLAGS  := -X main.version=$(VERSION)
TOOL     := $(GO) tool -modfile=tools/go.mod
SEEDS    ?= 20
DURATION ?= 60s
SEED     ?= 1
# Without cgo a binary runs in any image, an empty one too. The engine then keeps its caches in Go's heap.
export CGO_ENABLED ?= 0

.PHONY: help build demo test test-long quick check lint api generate verify-generate sim same mutants race soak elastic churn bench bench-placement bench-etcd test-etcd test-etcd-suite test-kubernetes control-plane cross dist test-packages clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## / — /' | sort

build: ## bin/kvd and bin/kvcli
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/kvd ./cmd/kvcli

demo: build ## a real cluster of three processes that loses a node in the middle of its work
	$(BIN)/kvd demo $(ARGS)

CORES = $(shell getconf _NPROCESSORS_ONLN)
TEST  = $(GO) test -tags invariants -vet=off
# Many tests wait for timers or processes, so more packages than cores run at once.
JOBS ?= $(shell expr 2 \* $(CORES))
# The subtests that `make test` leaves to `make test-long`, and their packages.
LONG          = ^(TestSeedsTwice|TestRegressions|TestScale)$$/^long$$
LONG_PACKAGES = ./sim ./placement

# The simulator is single-threaded and takes longest, so it starts first. Results are never taken from
# Go's cache, which does not know that tests on real processes depend on the binaries.
test: ## the tests, on real processes too; .ci/run adds test-long, check, mutants, test-packages and race
	$(TEST) -p $(JOBS) -count=1 -timeout 20m -skip '$(LONG)' ./sim ./test/chaos ./...
	$(GO) test -C client/kvotel -tags invariants ./...
	$(GO) test -C tools ./...

test-long: ## the long runs of the simulator and the planner
	$(TEST) -timeout 30m -run '$(LONG)' $(LONG_PACKAGES)

# These packages start processes, or do nothing under -short.
PROCESSES = /kvd/(test/|cmd/kvd$$|host/child$$|bench/lab$$)
# These tests take seconds of CPU even under -short, where `make race` needs them.
SLOW = ^Test(Metamorphic|DamageIsNeverSkipped|DamageBesideASnapshotIsNoLoss|NoPingPong|Scale|GrayFailures|RoundTrips|WorkloadsAreClean|PartitionsSplitMeanwhile|InterruptedAgainAndAgain|PartitionStandsAlone|KVDStandsWithoutEtcd)$$
quick: ## the short tests, without real processes
	$(TEST) -p $$((2 * $(JOBS))) -short -skip '$(SLOW)' $$($(GO) list ./... | grep -vE '$(PROCESSES)') ./test/arch ./test/planted/bugs

check: lint api verify-generate ## formatting, vet, staticcheck, compatibility with releases, generated code, other platforms
	@$(MAKE) --no-print-directory cross PLATFORMS="linux/arm64 darwin/arm64"

# $(call lint-module,DIR) is for a nested module, which ./... leaves out.
lint-module = staticcheck=$$($(TOOL) -n staticcheck) && cd $(1) && $(GO) vet ./... && "$$staticcheck" ./...
lint:
	@out=$$($(TOOL) gofumpt -l $$(git ls-files -co --exclude-standard '*.go' | grep -v '\.pb\.go$$')); if [ -n "$$out" ]; then echo "not formatted by gofumpt:"; echo "$$out"; exit 1; fi
	$(GO) vet ./...
	$(TOOL) staticcheck ./...
	$(call lint-module,client/kvotel)

api: ## programs written for a release still compile: apidiff over all packages
	$(GO) run -C tools ./api

generate: ## regenerate proto/*/*.pb.go
	$(GO) run -C tools ./protogen

verify-generate: ## regenerating gives no difference
	$(GO) run -C tools ./protogen -check

PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
# A binary of these depends on the tree and on the release of Go alone. Go's own stamp of the commit would differ between a
# clone and a worktree, and with files that git does not track.
COMMIT = $(shell git describe --always --abbrev=40 --exclude='*' --dirty=+changes 2>/dev/null)
PINNED = CGO_ENABLED=0 GOFLAGS=-buildvcs=false GOWORK=off GOAMD64=v1 GOARM64=v8.0 GOFIPS140=off
cross: ## bin/OS-ARCH/kvd and kvcli for all PLATFORMS, without cgo
	@for p in $(PLATFORMS); do os=$${p%/*} arch=$${p#*/}; echo "building for $$p"; \
		$(PINNED) GOOS=$$os GOARCH=$$arch $(GO) build -trimpath -ldflags '$(LDFLAGS) -X main.commit=$(COMMIT)' -o $(BIN)/$$os-$$arch/ ./cmd/kvd ./cmd/kvcli || exit 1; done

SOURCE_DATE_EPOCH ?= $(shell git log -1 --no-show-signature --format=%ct 2>/dev/null || echo 0)
dist: cross ## dist/: a reproducible archive for each of PLATFORMS, and SHA256SUMS
	rm -f dist/kvd-*.tar.gz dist/SHA256SUMS
	@$(PINNED) $(GO) run -trimpath ./packaging/pack -version '$(VERSION)' -time $(SOURCE_DATE_EPOCH) -bin $(BIN) -out dist $(PLATFORMS)

test-packages: ## the archives, the systemd unit, the Containerfile and the Kubernetes manifests; all of it only as root on Linux
	@$(MAKE) --no-print-directory cross PLATFORMS=$$($(GO) env GOOS)/$$($(GO) env GOARCH)
	$(call lint-module,test/packages)
	$(GO) test -C test/packages -count=1 -v $(ARGS) ./...

sim: build ## SEEDS seeds of DURATION from SEED on
	$(BIN)/kvd sim --seed $(SEED) --seeds $(SEEDS) --duration $(DURATION)

# The packages that start goroutines: deterministic packages start none.
GOROUTINES = $$(git grep -lE '^\s*go (func\b|[A-Za-z_.]+\()|\.Go\(' -- '*.go' ':!*_test.go' ':!test' ':!tools' ':!bench/etcd' | xargs -n1 dirname | sort -u | sed 's,^,./,')
race: ## the race detector over the packages that start goroutines; needs a C compiler
	CGO_ENABLED=1 $(GO) test -race -short -timeout 10m $(GOROUTINES)

soak: ## real processes under SIGKILL, SIGSTOP, cuts of the network and load: transactions for KVD_SOAK (10m), then single writes
	KVD_SOAK=$${KVD_SOAK:-10m} $(GO) test -timeout 0 -count=1 -v -run '^TestSoak' ./test/chaos

elastic: ## real processes are upgraded, grow to five, split into 64 partitions, lose a node and give up another, under load; throughput and p99 of each phase
	KVD_ELASTIC=long $(GO) test -timeout 20m -count=1 -v -run '^TestLife$$' ./test/elastic

churn: ## real processes come, go and fail in an order that SEED chooses, and the core moves among them, under load; two minutes
	KVD_CHURN=$(SEED) $(GO) test -timeout 20m -count=1 -v -run '^TestChurn$$' ./test/elastic

same: ## OLD=commit: a change of structure alone leaves the digests of the simulator as that commit's, in all scenarios
	$(GO) run ./test/same $(OLD)

PLANTED = -overlay $(BIN)/_planted/overlay.json
mutants: ## plants every bug of test/planted/bugs and insists that stories and tests show it, and that the simulator catches it
	$(GO) run ./test/planted/overlay $(BIN)/_planted
	$(GO) test $(PLANTED) -tags mutants -run Mutant ./partition ./txn ./node ./mvcc ./wal ./host/internal/link ./etcdapi ./client/kvtest ./cmd/kvcli/backup
	$(GO) build $(PLANTED) -tags mutants -o $(BIN)/kvd-mutants ./cmd/kvd
	names=$$($(BIN)/kvd-mutants sim mutants --list) && echo "$$names" | xargs -n 1 -P $(CORES) $(BIN)/kvd-mutants sim mutants

bench: ## the packages' own benchmarks
	$(GO) test -run '^$$' -bench . -benchmem ./...

ROUNDS ?= 3
bench-placement: ## what the rebuild, the move and the split of a partition of 256 MiB cost 5,000 puts a second; ROUNDS of a minute each
	$(GO) test -run '^$$' -bench Placement -benchtime 1x -count $(ROUNDS) ./test/elastic

bench-etcd: build ## kvd beside etcd 3.7, three nodes each, on this machine; ARGS="-points transactions", ARGS="-points door", ARGS=-tls, ARGS="-delay 0.5ms", ARGS="-failover 20", ARGS="-idle 10000", ARGS=-bad-day, ARGS=-bounds, ARGS="-baseline BINARY"
	cd bench/etcd && $(GO) run ./duel -kvd ../../bin/kvd $(ARGS)

# Tests that come from outside. Their modules are their own, and large: none is part of `make test`. With KVD_TEST_STORE=etcd they run on real etcd.
OUTSIDE = KVD_TEST_BINARIES=$(CURDIR)/$(BIN)
test-etcd: ## etcd's own client and command line on three nodes of kvd; ARGS=-short leaves out what takes long
	$(GO) test -C test/etcd -count=1 -timeout 10m $(ARGS) ./...

# Of etcd's tests those for what kvd does, without TLS. They start an `etcd`, which here is a node of kvd, and use the ports from 20000 on.
ETCD_TESTS = ^(TestKV(Put|Get|Delete)|TestTxn.*|TestWatch|TestLease.*|TestStatus|TestEndpoint(Status|Health)|TestMemberList|TestCompact)$$/NoTLS
test-etcd-suite: ## etcd's own tests of its command line, on kvd
	$(GO) build -o $(BIN)/_etcd/ ./cmd/kvd
	$(GO) build -C test/etcd -o $(CURDIR)/$(BIN)/_etcd/ go.etcd.io/etcd/etcdctl/v3
	$(GO) build -C test/etcd/suite -o $(CURDIR)/$(BIN)/_etcd/ ./etcd
	E2E_TEST_MINIMAL=true $(GO) test -C test/etcd/suite -tags e2e -count=1 -timeout 20m -run '$(ETCD_TESTS)' go.etcd.io/etcd/tests/v3/common -args -bin-dir=$(CURDIR)/$(BIN)/_etcd

test-kubernetes: build ## the tests of Kubernetes' storage layer on three nodes of kvd; ARGS="-run TestWatch"
	$(if $(filter etcd,$(KVD_TEST_STORE)),$(GO) build -C bench/etcd -o $(CURDIR)/$(BIN)/ ./etcdnode)
	$(OUTSIDE) $(GO) run -C test/kubernetes ./storagetests $(ARGS)

control-plane: build ## Kubernetes' storage layer keeps pods in three nodes of kvd, and loses the leader in the middle of its work
	@echo "building Kubernetes' storage layer: some minutes the first time"
	@$(OUTSIDE) $(GO) run -C test/kubernetes ./controlplane

clean:
	rm -rf $(BIN) dist
