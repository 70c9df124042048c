#!/usr/bin/env bash
# Checks that nothing piles up in 30 shortened retention periods, and draws bin/endurance.svg. It needs
# promtool. The first argument may select another run, and the others go to the test:
#
#   mutants      checks that 12 such periods find three planted bugs
#   hour         runs the production build with a million keys; -periods 1 measures only the catching up
#   saturation   writes without limit for 15 minutes, and rebuilds a node; needs 30 GB of disk
source "$(dirname "$0")/../../harness/suite.sh"

endurance=(-timeout 0 -count=1 -v ./test/checkers/endurance -run Endurance -picture "$bin/endurance.svg")

# shortened DIR ARGS... tests the binaries in DIR with a thirtieth of the retention.
shortened() {
	SHRUNK_LIMITS=/retention=30 KVD_TEST_BINARIES=$PWD/$1 \
		go test -tags invariants -vet=off -overlay "$1/overlay/overlay.json" "${endurance[@]}" "${@:2}"
}

case ${1:-} in
mutants)
	go run ./test/checkers/limits/run -bin bin/_limits-mutants -mutant LargeValuesUncounted -seeds 0 soak-engine
	shortened bin/_limits-mutants -picture= -periods 12 -bugs "${@:2}"
	;;
hour)
	make --no-print-directory build
	KVD_TEST_BINARIES=$bin go test "${endurance[@]}" -periods 6 -keys 1000000 -rate 3000 "${@:2}"
	;;
saturation)
	make --no-print-directory build
	KVD_TEST_BINARIES=$bin go test -timeout 0 -count=1 -v ./test/checkers/endurance -run Saturation -saturate 15m -keys 1000000 "${@:2}"
	;;
*)
	go run ./test/checkers/limits/run -bin bin/_limits -seeds 0 soak-engine
	shortened bin/_limits -periods 30 "$@"
	;;
esac
