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

# Each group of `make help` is a title, a colon and a pattern. A target is listed in the first group that matches.
HELP_GROUPS = Start here:demo|test|quick|install|check;Build and release:help|build|brokers|api|vulnerabilities|.*generate|cross|dist|chart-files|manifests|release|profile;Benchmarks:bench.*;Further tests:test-.*|race.*|control-plane|nightly;Simulations and checkers:.*
help: ## list the targets
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sort | awk -v groups='$(HELP_GROUPS)' ' \
		{ name[NR] = substr($$0, 1, index($$0, ":") - 1); text[NR] = substr($$0, index($$0, "## ") + 3) } \
		END { n = split(groups, group, ";"); for (g = 1; g <= n; g++) { \
			split(group[g], part, ":"); print (g > 1 ? "\n" : "") part[1] ":"; \
			for (i = 1; i <= NR; i++) if (name[i] ~ "^(" part[2] ")$$" && !listed[i]++) print name[i] " — " text[i] } }'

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

check: lint api verify-generate ## check formatting, vet, staticcheck, API compatibility, generated code and cross-compilation
	@$(MAKE) --no-print-directory cross PGO=off PLATFORMS="linux/arm64 darwin/arm64"
	CGO_ENABLED=0 GOOS=windows GOARCH=amd64 $(GO) build ./client ./client/tuple

# $(call lint-module,DIR) lints a nested module, which ./... does not include.
lint-module = staticcheck=$$($(TOOL) -n staticcheck) && cd $(1) && $(GO) vet ./... && "$$staticcheck" ./...
lint:
	@out=$$($(TOOL) gofumpt -l $$(git ls-files -co --exclude-standard '*.go' | grep -v '\.pb\.go$$')); if [ -n "$$out" ]; then echo "not formatted by gofumpt:"; echo "$$out"; exit 1; fi
	$(GO) vet ./...
	$(TOOL) staticcheck ./...
	$(call lint-module,client/kvotel)

api: ## check with apidiff that programs written for the last release still compile
	$(GO) run -C tools ./api

GOVULNCHECK = $(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0
vulnerabilities: ## check the dependencies and Go itself for known vulnerabilities; needs access to vuln.go.dev
	$(GOVULNCHECK) $(ARGS) ./...
	$(GOVULNCHECK) -C client/kvotel $(ARGS) ./...

generate: ## regenerate proto/*/*.pb.go
	$(GO) run -C tools ./protogen

verify-generate: ## check that the generated code is up to date
	$(GO) run -C tools ./protogen -check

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

test-packages: ## test the archives, the systemd unit, the Containerfile and the Kubernetes manifests; some tests need root on Linux
	@$(MAKE) --no-print-directory cross PLATFORMS=$$($(GO) env GOOS)/$$($(GO) env GOARCH)
	$(call lint-module,test/repo/packages)
	$(GO) test -C test/repo/packages -count=1 -v -skip '^Test(Chart|Release|32Bit)' $(ARGS) ./...

test-32bit: ## run a 32-bit program as a client, and check that it cannot embed a node; needs Linux on amd64
	@$(MAKE) --no-print-directory cross PLATFORMS=linux/amd64
	$(GO) test -C test/repo/packages -count=1 -v -run '^Test32Bit' $(ARGS)

chart-files: ## copy the alerts and the dashboard into the chart
	cp docs/monitoring/alerts.yml docs/monitoring/dashboard.json packaging/helm/kvd

manifests: chart-files ## generate packaging/kubernetes from the chart; needs helm
	packaging/helm/manifests.sh

IMAGE ?= kvd
release: ## build the archives, image, chart and wheel of VERSION in dist/; the chart refers to the repository IMAGE
	VERSION='$(VERSION)' IMAGE='$(IMAGE)' PLATFORMS='$(PLATFORMS)' SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) packaging/release.sh

# The programs of packaging/environment.yml. micromamba installs them if this directory is missing.
PACKAGING ?= $(abspath $(BIN))/_packaging
PACKAGING_TEST = PATH="$(PACKAGING)/bin:$$PATH" $(GO) test -C test/repo/packages -count=1 -v -timeout 30m
$(PACKAGING):
	micromamba create --yes --quiet --prefix "$@" --file packaging/environment.yml

packaging-programs: | $(PACKAGING)
	@$(MAKE) --no-print-directory cross PLATFORMS=linux/$$($(GO) env GOARCH)

test-helm: packaging-programs ## install, roll out and scale the chart under a real Kubernetes control plane; needs root on Linux
	$(PACKAGING_TEST) -run '^TestChart' $(ARGS)

test-release: packaging-programs ## lint the workflows, build a release and use its files; needs buildah, and root on Linux
	$(PACKAGING_TEST) -run '^TestRelease' $(ARGS)

PYTHON_DRIVER = ../../test/checkers/conformance/testdata/driver.py
test-python: build ## lint and test the Python client, and run docs/build/languages.md and the released client's tests; needs the programs in clients/python/environment.yml
	cd clients/python && ruff format --config pyproject.toml --check $(PYTHON_DRIVER) && ruff check --config pyproject.toml $(PYTHON_DRIVER) && mypy src $(PYTHON_DRIVER)
	cd clients/python && ruff format --check . && ruff check . && mypy && KVD_TEST_BINARIES="$(abspath $(BIN))" python3 -m pytest -q $(ARGS)
	KVD_TEST_BINARIES="$(abspath $(BIN))" test/compat/upgrade/python.sh

test-proxies: build ## test the HTTP API and the Python client behind real proxies; needs nginx, haproxy, curl and pytest
	cd clients/python && KVD_TEST_BINARIES="$(abspath $(BIN))" python3 -m pytest -q -m proxies $(ARGS)

test-vm: | $(PACKAGING) ## run the systemd units, the image, the Compose file and the chart in an emulated Debian machine; test/repo/vm/doc.go lists what to install; ARGS="-run VM/Docker" or "-run Kubernetes"
	$(if $(KVD_TEST_BINARIES),,@$(MAKE) --no-print-directory cross PLATFORMS=linux/amd64)
	PATH="$(PACKAGING)/bin:$$PATH" CGO_ENABLED=0 KVD_TEST_BINARIES="$(abspath $(or $(KVD_TEST_BINARIES),$(BIN)/linux-amd64))" $(TEST) -count=1 -timeout 3h -v ./test/repo/vm -vm $(ARGS)

# SeaweedFS's program: micromamba create -p DIR -c conda-forge seaweedfs, and then WEED=DIR/bin/weed.
WEED ?= weed
test-s3: ## test backups against SeaweedFS on loopback, with faults; needs its program WEED
	KVD_TEST_WEED=$(WEED) $(TEST) -count=1 -parallel 4 -timeout 20m -run '^TestS3$$' ./test/system/backup $(ARGS)

bench-backup: ## measure the data at risk, the cost of a continuous backup, and the speed and memory of a restore; needs WEED and 30 GB of disk
	KVD_TEST_WEED=$(WEED) $(GO) test -run '^$$' -bench '^BenchmarkS3' -benchtime 1x -timeout 2h -v ./test/system/backup -megabytes 2000 -rounds $(ROUNDS)

# Each of these checkers runs with the production values first, and then with limits that its seeds shrink.
# The second part is left out when a finding of the first is repeated.
LIMITS = $(GO) run ./test/checkers/limits/run
limits: ## run CHECKERS (sim, interleavings, conformance, soak-engine, mistakes; default all) with random internal limits for DURATION each; ARGS="-seed N" starts at a seed
	$(LIMITS) -duration $(DURATION) $(ARGS) $(CHECKERS)

sim: build ## run the simulator with SEEDS seeds, starting at SEED, for DURATION each, and as many with faults that last, across regions, and with random scenarios and limits; ten times as many short ones start nodes on wrong directories
	$(BIN)/kvd sim --seed $(SEED) --seeds $(SEEDS) --duration $(DURATION)
	printf '%s\n' lasting lasting-five lasting-bare lasting-seven | xargs -n 1 -P $(CORES) $(BIN)/kvd sim --seed $(SEED) --seeds $(SEEDS) --scenario
	printf 'boot-%s\n' founding restoring copies grown foreign recovered | xargs -n 1 -P $(CORES) $(BIN)/kvd sim --seed $(SEED) --seeds $$((10 * $(SEEDS))) --scenario
	$(BIN)/kvd sim --list | grep -E '^regions-|^lasting-regions' | xargs -n 1 -P $(CORES) $(BIN)/kvd sim --seed $(SEED) --seeds $(SEEDS) --scenario
	$(LIMITS) -seed $(SEED) -seeds $(SEEDS) -scenario lasting-bare sim
	$(LIMITS) -seed $(SEED) -seeds $(SEEDS) sim

scenarios: build ## run seed SEED of every scenario of the simulator
	names=$$($(BIN)/kvd sim --list) && echo "$$names" | xargs -n 1 -P $(CORES) $(BIN)/kvd sim --seed $(SEED) --scenario

recoveries: ## recover simulated clusters from the disks of a few nodes, on ROUNDS seeds from SEED
	$(TEST) -timeout 0 -count=1 -v -run '^TestRecovery$$' ./internal/sim -recovery-seed $(SEED) -recovery-seeds $(ROUNDS)

sim-scale: ## simulate 25, 100 and 250 nodes with CPU costs, from seed SEED, and print the figures of docs/internals/large-clusters.md; ARGS="-run LargeFailures"
	$(TEST) -count=1 -timeout 1h -v -run '^TestLarge(Load|Failures)$$' ./internal/sim -large $(SEED) $(ARGS)

test-large: ## test timestamp requests on sixteen real nodes, under faults and with release 0.3.0
	$(TEST) -count=1 -timeout 20m -v -run '^TestLargeCluster$$' ./test/system/transactions -large $(ARGS)

interleavings: ## simulate SEEDS seeds, starting at SEED, of each scenario that runs other work in the middle of the engine's reads and commits
	$(GO) build -tags invariants -o $(BIN)/kvd-invariants ./cmd/kvd
	for s in "" -snapshots -moving -collected -large -splitting; do $(BIN)/kvd-invariants sim --scenario interleaved$$s --seed $(SEED) --seeds $(SEEDS) || exit 1; done
	$(LIMITS) -seed $(SEED) -seeds $(SEEDS) interleavings

# The packages of this module that start goroutines. The deterministic packages start none.
NESTED     = $$(git ls-files '*/go.mod' | sed 's,^,:!,; s,/go.mod$$,,')
GOROUTINES = $$(git grep -lE '^\s*go (func\b|[A-Za-z_.]+\()|\.Go\(' -- '*.go' ':!*_test.go' ':!test' $(NESTED) | xargs -n1 dirname | sort -u | sed 's,^,./,')
race: ## run the race detector on the packages that start goroutines; needs a C compiler
	CGO_ENABLED=1 $(GO) test -race -short -timeout 20m $(GOROUTINES)

race-short: ## run the race detector on the host, the server and the Go client only; needs a C compiler
	CGO_ENABLED=1 $(GO) test -race -short -vet=off -p $(JOBS) -timeout 10m ./internal/host ./internal/server ./client ./internal/router

FUZZTIME ?= 20s
fuzz: ## run every fuzz function for FUZZTIME (default 20s); FUZZ=REGEXP selects some, and ARGS=-test.parallel=1 uses one CPU
	GO='$(GO)' FUZZTIME='$(FUZZTIME)' test/checkers/fuzz.sh $(ARGS)

soak: ## run transactions, then single writes, on real processes under SIGKILL, SIGSTOP and network cuts for KVD_SOAK (default 10m)
	KVD_SOAK=$${KVD_SOAK:-10m} $(GO) test -timeout 0 -count=1 -v -run '^TestSoak' ./test/checkers/chaos

soak-engine: ## compare the responses of three real nodes with a model, under snapshots, compactions and garbage collection, on fresh seeds for KVD_SOAK (default 10m)
	KVD_SOAK=$${KVD_SOAK:-10m} $(TEST) -timeout 0 -count=1 -v ./test/checkers/engine
	$(if $(KVD_SOAK_SEED)$(KVD_TEST_BINARIES),,$(LIMITS) -duration $${KVD_SOAK:-10m} soak-engine)

conformance: ## compare all client interfaces with one model, on fresh seeds for DURATION; ARGS=-seed=N repeats a finding, ARGS=-one-port uses one forwarded port
	$(TEST) -timeout 0 -count=1 -v -run '^TestConformance$$' ./test/checkers/conformance -duration $(DURATION) $(ARGS)
	$(if $(ARGS)$(KVD_TEST_BINARIES),,$(LIMITS) -duration $(DURATION) conformance)

mistakes: ## make and undo operators' mistakes on real processes, on fresh seeds for DURATION; ARGS=-seed=N repeats a finding, ARGS=-jobs=N runs N seeds at once
	$(TEST) -timeout 0 -count=1 -v -run '^TestMistakes$$' ./test/checkers/mistakes -duration $(DURATION) $(ARGS)
	$(if $(ARGS)$(KVD_TEST_BINARIES),,$(LIMITS) -duration $(DURATION) mistakes)

ENDURANCE = -timeout 0 -count=1 -v ./test/checkers/endurance -run Endurance -picture "$(abspath $(BIN))/endurance.svg"
endurance: ## check that nothing piles up in 30 shortened retention periods, and draw bin/endurance.svg; needs promtool
	$(LIMITS) -bin $(BIN)/_limits -seeds 0 soak-engine
	SHRUNK_LIMITS=/retention=30 KVD_TEST_BINARIES="$(abspath $(BIN))/_limits" $(TEST) -overlay $(BIN)/_limits/overlay/overlay.json $(ENDURANCE) -periods 30 $(ARGS)

endurance-mutants: ## check that 12 such periods find three planted bugs, which let garbage and index entries pile up
	$(LIMITS) -bin $(BIN)/_limits-mutants -mutant VoidEntriesKept -seeds 0 soak-engine
	SHRUNK_LIMITS=/retention=30 KVD_TEST_BINARIES="$(abspath $(BIN))/_limits-mutants" $(TEST) -overlay $(BIN)/_limits-mutants/overlay/overlay.json $(ENDURANCE) -picture= -periods 12 -bugs $(ARGS)

endurance-hour: build ## run the load of endurance for an hour, on the production build and a million keys; ARGS="-periods 1" only measures how a backup and a watch catch up
	KVD_TEST_BINARIES="$(abspath $(BIN))" $(GO) test $(ENDURANCE) -periods 6 -keys 1000000 -rate 3000 $(ARGS)

saturation: build ## write without limit for 15 minutes, and rebuild a node meanwhile; needs 30 GB of disk
	KVD_TEST_BINARIES="$(abspath $(BIN))" $(GO) test -timeout 0 -count=1 -v ./test/checkers/endurance -run Saturation -saturate 15m -keys 1000000 $(ARGS)

bench-queue: ## pass a queue through 200 partitions, and count those that are left once it is idle
	$(GO) test -timeout 0 -run '^$$' -bench Queue -benchtime 1x -count $(ROUNDS) ./test/system/elastic

elastic: ## upgrade a loaded cluster, grow it to five nodes and 64 partitions, lose one node and decommission another; prints throughput and p99 per phase
	KVD_ELASTIC=long $(GO) test -timeout 20m -count=1 -v -run '^TestLife$$' ./test/system/elastic

churn: ## add, remove and kill nodes of a loaded cluster for two minutes, in an order chosen by SEED, while the core's replicas move
	KVD_CHURN=$(SEED) $(GO) test -timeout 20m -count=1 -v -run '^TestChurn$$' ./test/system/elastic

same: ## check that a refactoring leaves the simulator's digests unchanged in all scenarios; OLD=commit
	$(GO) run ./test/checkers/same $(OLD)

PLANTED = -overlay $(BIN)/_planted/overlay.json
mutants: ## check that the tests or the simulator detect every planted bug in test/checkers/planted/bugs
	$(GO) run ./test/checkers/planted/overlay $(BIN)/_planted
	$(GO) test $(PLANTED) -tags mutants -run Mutant ./internal/core ./partition ./partition/view ./replication ./txn ./internal/node ./mvcc ./internal/wal ./internal/recovery/witness ./internal/lifecycle ./internal/transport/route ./internal/expiry/sweep ./internal/host/link ./internal/etcd/api ./client/kvtest ./internal/router/routing ./internal/cli ./internal/backup
	$(GO) build $(PLANTED) -tags mutants -o $(BIN)/kvd-mutants ./cmd/kvd
	names=$$($(BIN)/kvd-mutants sim mutants --list) && echo "$$names" | xargs -n 1 -P $(CORES) $(BIN)/kvd-mutants sim mutants
	$(GO) build $(PLANTED) -tags mutants -o $(BIN)/_mutants/ ./cmd/kvd ./cmd/kvcli
	KVD_TEST_BINARIES="$(abspath $(BIN))/_mutants" $(GO) test $(PLANTED) -tags mutants -count=1 -timeout 20m -run Mutant ./test/checkers/conformance ./test/compat/upgrade
	$(LIMITS) -bin $(BIN)/_limits-mutants -mutant FollowerLocksCut -scenario parallel-scans -seed 1 -seeds 100 sim

bench: ## run the Go benchmarks of all packages
	$(GO) test -run '^$$' -bench . -benchmem ./...

ROUNDS ?= 3
bench-placement: ## measure how rebuilding, moving and splitting a 256 MiB partition affect 5,000 puts/s; ROUNDS rounds of a minute each
	$(GO) test -run '^$$' -bench Placement -benchtime 1x -count $(ROUNDS) ./test/system/elastic

bench-links: ## measure requests under broken links, and the gap after a leader is killed, against release 0.5.0; needs root on Linux, ip and nft; ARGS="-from 5s -until 15s"
	$(GO) test -run '^$$' -bench . -benchtime 1x -timeout 2h ./test/system/links -rounds $(ROUNDS) $(ARGS)

bench-regions: ## measure puts after restarts, the gap after the loss of a region, and requests from each region; needs Linux
	cd test/system/regions && $(GO) test -run Measure -parallel 8 -timeout 30m -rounds $(ROUNDS)

bench-etcd: build ## compare kvd with etcd 3.7, three nodes each, on this machine; ARGS="-points transactions", ARGS="-points etcd", ARGS=-tls, ARGS="-delay 0.5ms", ARGS="-failover 20", ARGS=-bad-day, ARGS=-contention, ARGS="-orders -scale 0.05", ARGS="-baseline BINARY"
	cd bench/etcd && $(GO) run ./compare -kvd ../../bin/kvd $(ARGS)

bench-scale: build ## measure 3, 6 and 9 nodes with CPU quotas, and rewrite docs/internals/scaling.md and its picture; needs root; ARGS="-rounds 1 -rows grow"
	cd bench/etcd && $(GO) run ./compare -kvd ../../bin/kvd -scaling ../../bin/scaling-$$(cksum <../../bin/kvd | cut -d' ' -f1) -markdown ../../docs/internals/scaling.md $(ARGS)

bench-tables: build ## measure and rewrite the tables of docs/benchmarks.md; needs root, strace and PostgreSQL; ARGS="-only native,etcd"
	cd bench/etcd && $(GO) run ./compare -kvd ../../bin/kvd -tables ../../docs/benchmarks.md $(ARGS)

profile: ## renew the CPU profile for which kvd is compiled; do so before a release
	$(MAKE) bench-etcd PGO=off ARGS="-sides kvd -stages -profile ../../cmd/kvd/cpu.pgo -rounds 1 -seconds 4 -keys 10000 -rest 300ms \
		-points put64,get64,scan100,tx2one,tx2cross,ycsb-a,etcd-put64,etcd-get64,etcd-update64,etcd-watched64,etcd-scan100,etcd-put1"

# Tests that use third-party clients and suites. They are in separate, large modules, so `make test` does not run them.
# With KVD_TEST_STORE=etcd they run against real etcd.
OUTSIDE = KVD_TEST_BINARIES="$(CURDIR)/$(BIN)"
test-etcd: ## test etcd's client and etcdctl against three kvd nodes, in both read modes; ARGS=-short skips the slow tests
	$(GO) test -C test/compat/etcd -count=1 -timeout 20m $(ARGS) ./...
	KVD_TEST_READ_MODE=lease $(GO) test -C test/compat/etcd -count=1 -timeout 10m -short $(ARGS) .

test-alerts: ## provoke every shipped alert on real processes, including the slow cases; needs promtool, strace and root
	promtool --version
	$(TEST) -count=1 -timeout 20m $(ARGS) ./test/system/health -all-alerts

test-openbao: ## lint examples/openbao, and run OpenBao's storage tests on it while nodes are killed
	$(call lint-module,examples/openbao)
	$(GO) test -C examples/openbao -tags invariants -count=1 $(ARGS) ./...

test-importers: ## build and run programs that import both kvd and etcd's client 3.5 or 3.6; needs a module proxy
	$(GO) test -tags invariants -count=1 -timeout 20m ./test/compat/importers -packages 'client/kvtest embedded'

test-bench: ## lint and test the benchmark in bench/etcd
	$(call lint-module,bench/etcd)
	$(GO) test -C bench/etcd -count=1 $(ARGS) ./...

differential: ## compare kvd's responses with etcd's, for random requests from seed SEED
	$(GO) test -C test/compat/etcd -count=1 -timeout 20m ./differential -seed $(SEED)

# The `etcd` that these tests start is kvd under that name. test/compat/etcd/suite/exceptions.txt lists those that fail.
SUITE = "$(CURDIR)/$(BIN)/_etcd/$(or $(KVD_TEST_STORE),kvd)"
test-etcd-suite: ## run all of etcd's own tests/common against kvd; ARGS="-run TestKVPut/NoTLS", ARGS="-jobs 2"
	$(if $(filter etcd,$(KVD_TEST_STORE)),$(GO) build -C test/compat/etcd/suite -o $(SUITE)/etcd go.etcd.io/etcd/server/v3,$(GO) build -tags invariants -o $(SUITE)/etcd ./cmd/kvd)
	$(GO) build -C test/compat/etcd -o $(SUITE)/ go.etcd.io/etcd/etcdctl/v3
	$(GO) test -C test/compat/etcd/suite -tags e2e -vet=off -c -o $(SUITE)/common.test go.etcd.io/etcd/tests/v3/common
	$(GO) test -C test/compat/etcd/suite ./runner
	cd test/compat/etcd/suite && $(GO) run ./runner -bin $(SUITE) -fixtures "$$($(GO) list -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)/fixtures" $(ARGS)

DROPIN = "$(CURDIR)/$(BIN)/_etcd"
$(BIN)/_etcd/3.4: # unpacked instead of installed, so that no service starts
	mkdir -p $@.new
	cd $@.new && apt-get download 'etcd-server=3.4.*' 'etcd-client=3.4.*' && for p in *.deb; do dpkg -x $$p . || exit; done
	mv $@.new $@

test-dropin: $(BIN)/_etcd/3.4 ## run Patroni and other users of etcd against etcd, then against kvd; test/compat/dropin/doc.go lists what to install
	$(GO) build -C test/compat/etcd/suite -o $(DROPIN)/etcd/etcd go.etcd.io/etcd/server/v3
	$(GO) build -tags invariants -o $(DROPIN)/kvd/etcd ./cmd/kvd
	KVD_TEST_DROPIN=$(DROPIN) $(GO) test -tags invariants -count=1 -timeout 20m -v -skip Runbook $(ARGS) ./test/compat/dropin

test-runbooks: ## follow etcd's runbooks on etcd and on kvd, and compare the outcomes; ARGS="-run RunbookPeerTLS"
	$(GO) build -C test/compat/etcd/suite -o $(DROPIN)/etcd/etcd go.etcd.io/etcd/server/v3
	$(GO) build -C test/compat/etcd -o $(DROPIN)/ go.etcd.io/etcd/etcdctl/v3
	$(GO) build -C bench/etcd -o $(DROPIN)/ go.etcd.io/etcd/etcdutl/v3
	$(GO) build -tags invariants -o $(DROPIN)/kvd/etcd ./cmd/kvd
	KVD_TEST_DROPIN=$(DROPIN) $(GO) test -tags invariants -count=1 -timeout 40m -v -run Runbook $(ARGS) ./test/compat/dropin

test-kubernetes: build ## run the tests of the Kubernetes storage layer against three kvd nodes; ARGS="-run TestWatch"
	$(if $(filter etcd,$(KVD_TEST_STORE)),$(GO) build -C bench/etcd -o "$(CURDIR)/$(BIN)/" ./etcdnode)
	$(GO) build -C test/compat/etcd -o "$(CURDIR)/$(BIN)/" go.etcd.io/etcd/etcdctl/v3
	$(OUTSIDE) $(GO) run -C test/compat/kubernetes ./storagetests $(ARGS)
	$(OUTSIDE) $(GO) test -C test/compat/kubernetes -count=1 $(ARGS) ./controlplane

control-plane: build ## store pods in three kvd nodes through the Kubernetes storage layer, and kill the leader under load; KUBE=DIR runs the real control plane in DIR instead
ifdef KUBE
	$(GO) build -C test/compat/etcd/suite -o "$(CURDIR)/$(BIN)/_kube/etcd" go.etcd.io/etcd/server/v3
	$(GO) build -C test/compat/etcd -o "$(CURDIR)/$(BIN)/_kube/" go.etcd.io/etcd/etcdctl/v3
	$(GO) build -C bench/etcd -o "$(CURDIR)/$(BIN)/_kube/" go.etcd.io/etcd/etcdutl/v3
	$(GO) run -C test/compat/kubernetes ./kubeplane -kube "$(abspath $(KUBE))" -etcd "$(CURDIR)/$(BIN)/_kube" -kvd "$(CURDIR)/$(BIN)"
else
	@echo "building Kubernetes' storage layer: this takes a few minutes the first time"
	@$(OUTSIDE) $(GO) run -C test/compat/kubernetes ./controlplane
endif

# A failure does not stop the remaining targets. Each checker prints the seed that repeats a finding.
NIGHTLY = scenarios sim interleavings recoveries churn soak soak-engine conformance mistakes endurance endurance-mutants fuzz \
	differential test-alerts test-openbao test-importers test-dropin test-runbooks control-plane test-kubernetes test-helm test-release test-etcd-suite mutants
nightly: SEED = $(shell date +%s)
nightly: ## run etcd's suite, other users of etcd, the planted bugs, the fuzz functions, and every checker on fresh seeds; DURATION and SEEDS apply to each
	KVD_SOAK=$(DURATION) $(MAKE) --keep-going $(NIGHTLY) SEED=$(SEED)

clean:
	rm -rf $(BIN) dist
