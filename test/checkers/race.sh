#!/usr/bin/env bash
# Runs the race detector on the packages of the main module that start goroutines, or on the packages
# that the arguments name. It needs a C compiler.
source "$(dirname "$0")/../harness/suite.sh"

export CGO_ENABLED=1
if (($#)); then
	exec go test -race -short -vet=off -p $((2 * $(getconf _NPROCESSORS_ONLN))) -timeout 10m "$@"
fi
nested=$(git ls-files '*/go.mod' | sed 's,^,:!,; s,/go.mod$,,')
# shellcheck disable=SC2086 # one word for each module
git grep -lE '^\s*go (func\b|[A-Za-z_.]+\()|\.Go\(' -- '*.go' ':!*_test.go' ':!test' $nested |
	xargs -n 1 dirname | sort -u | sed 's,^,./,' | xargs go test -race -short -timeout 20m
