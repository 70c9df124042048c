#!/usr/bin/env bash
# Simulates SEEDS seeds, starting at SEED, of each scenario that runs other work in the middle of the
# engine's reads and commits, and as many with random limits.
source "$(dirname "$0")/../harness/suite.sh"

seed=${SEED:-1} seeds=${SEEDS:-20}
go build -tags invariants -o "$bin/kvd-invariants" ./cmd/kvd
for scenario in interleaved{,-snapshots,-moving,-collected,-large,-splitting}; do
	"$bin/kvd-invariants" sim --scenario "$scenario" --seed "$seed" --seeds "$seeds"
done
go run ./test/checkers/limits/run -seed "$seed" -seeds "$seeds" interleavings
