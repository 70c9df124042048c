#!/usr/bin/env bash
# Lints and tests the benchmark.
source "$(dirname "$0")/../../test/harness/suite.sh"

lint_module bench/etcd
go test -C bench/etcd -count=1 "$@" ./...
