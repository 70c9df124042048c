#!/usr/bin/env bash
# Lints this module, and runs OpenBao's storage tests on it while nodes are killed.
source "$(dirname "$0")/../../test/harness/suite.sh"

lint_module examples/openbao
go test -C examples/openbao -tags invariants -count=1 "$@" ./...
