#!/usr/bin/env bash
# Checks the dependencies and Go itself for known vulnerabilities. It needs access to vuln.go.dev.
source "$(dirname "$0")/../test/harness/suite.sh"

govulncheck=golang.org/x/vuln/cmd/govulncheck@v1.11.0
go run "$govulncheck" "$@" ./...
go run "$govulncheck" -C client/kvotel "$@" ./...
