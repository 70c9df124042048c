#!/usr/bin/env bash
# Runs one checker on real processes, on fresh seeds for DURATION (default 60s). All but chaos then run
# as long with random limits, unless further arguments, which go to the test, repeat a finding.
#
#   chaos         transactions and single writes under SIGKILL, SIGSTOP and network cuts
#   engine        three nodes against a model, under snapshots, compactions and garbage collection
#   conformance   all client interfaces against one model; -seed=N, -one-port
#   mistakes      operators' mistakes; -seed=N, -jobs=N
source "$(dirname "$0")/../harness/suite.sh"

checker=${1:?name a checker: chaos, engine, conformance or mistakes}
shift
duration=${DURATION:-60s}
run() { go test -tags invariants -vet=off -timeout 0 -count=1 -v "./test/checkers/$checker" "$@"; }
limited=$checker
case $checker in
chaos)
	KVD_SOAK=$duration exec go test -timeout 0 -count=1 -v -run '^TestSoak' ./test/checkers/chaos "$@"
	;;
engine)
	KVD_SOAK=$duration run "$@"
	limited=soak-engine
	;;
conformance) run -run '^TestConformance$' -duration "$duration" "$@" ;;
mistakes) run -run '^TestMistakes$' -duration "$duration" "$@" ;;
*)
	echo "there is no checker $checker: name chaos, engine, conformance or mistakes" >&2
	exit 2
	;;
esac
if [[ -z $*${KVD_SOAK_SEED:-}${KVD_TEST_BINARIES:-} ]]; then
	go run ./test/checkers/limits/run -duration "$duration" "$limited"
fi
