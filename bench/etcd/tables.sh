#!/usr/bin/env bash
# Measures and rewrites the tables of docs/benchmarks.md. It needs root, strace and PostgreSQL. The
# arguments go to the benchmark, as in -only native,etcd.
source "$(dirname "$0")/../../test/harness/suite.sh"

make --no-print-directory build
go run -C bench/etcd ./compare -kvd "$bin/kvd" -tables ../../docs/benchmarks.md "$@"
