#!/usr/bin/env bash
# Runs each fuzz function of every module for FUZZTIME, or only those whose names match FUZZ. The
# arguments are passed to the test binaries, as in -test.parallel=1. A finding does not stop the run.
# Go saves its input under the package's testdata/fuzz, where ordinary test runs replay it.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
go=${GO:-go}
work=$(mktemp -d) || exit
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
# go test -fuzz passes this flag for every package, and so compiles all dependencies once more.
instrument='github.com/kvd-db/kvd/...=-d=libfuzzer'
runs=0
failures=()

# fuzz DIR NAME ARGS... runs one function of the package that was built last.
fuzz() {
	local dir=$1 name=$2
	shift 2
	echo "=== $dir $name"
	runs=$((runs + 1))
	# By default, Go may spend a minute, and so the whole run, on minimizing one interesting input.
	local command=("$work/test" -test.run='^$' -test.fuzz="^$name\$" -test.fuzztime="${FUZZTIME:-20s}"
		-test.fuzzminimizetime=20x -test.fuzzcachedir="$work/corpus/$dir" "$@")
	attempt() { (cd "$dir" && "${command[@]}") 2>&1 | tee "$work/output"; }
	# Go sometimes reports the end of the fuzzing time as a failure, without an input. That run is repeated.
	if ! attempt && ! { grep -qx ' *context deadline exceeded' "$work/output" && attempt; }; then
		failures+=("$dir $name")
	elif ! grep -q 'baseline coverage' "$work/output"; then
		failures+=("$dir $name was skipped, or ran without coverage guidance")
	elif ! grep -q 'now fuzzing' "$work/output"; then
		failures+=("$dir $name did not get past its seeds: raise FUZZTIME")
	fi
}

for dir in $(git grep --untracked -l '^func Fuzz' -- '*_test.go' | xargs -n 1 dirname | sort -u); do
	sed -n 's/^func \(Fuzz[^(]*\)(.*/\1/p' "$dir"/*_test.go | grep -E "${FUZZ:-.}" >/dev/null || continue
	# Building in the package's directory selects its module. The binary lists the functions that
	# exist on this platform.
	if ! "$go" test -C "$dir" -c -tags invariants -vet=off -gcflags="$instrument" -o "$work/test" ||
		! names=$("$work/test" -test.list='^Fuzz'); then
		failures+=("$dir cannot be built or started")
		continue
	fi
	for name in $(grep -E "${FUZZ:-.}" <<<"$names"); do
		fuzz "$dir" "$name" "$@"
	done
done

((runs)) || failures+=("no fuzz function ran")
echo "fuzz functions: $runs, failures: ${#failures[@]}"
if ((${#failures[@]})); then
	printf 'FAIL: %s\n' "${failures[@]}" >&2
	exit 1
fi
