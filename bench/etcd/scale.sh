#!/usr/bin/env bash
# Measures 3, 6 and 9 nodes with CPU quotas, and saves each round below bin/, so that a repeated run
# measures only the missing ones. It needs root. The arguments go to the benchmark, as in -rows kvd.
source "$(dirname "$0")/../../test/harness/suite.sh"

make --no-print-directory build
results=$bin/scaling-$(cksum <"$bin/kvd" | cut -d' ' -f1)
go run -C bench/etcd ./compare -kvd "$bin/kvd" -scaling "$results" "$@"
