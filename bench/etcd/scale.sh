#!/usr/bin/env bash
# Measures 3, 6 and 9 nodes with CPU quotas, and rewrites docs/internals/scaling.md and its picture. It
# needs root. The arguments go to the benchmark, as in -rounds 1 -rows grow.
source "$(dirname "$0")/../../test/harness/suite.sh"

make --no-print-directory build
results=$bin/scaling-$(cksum <"$bin/kvd" | cut -d' ' -f1)
go run -C bench/etcd ./compare -kvd "$bin/kvd" -scaling "$results" -markdown ../../docs/internals/scaling.md "$@"
