#!/usr/bin/env bash
# Runs one of the measurements on real processes, for ROUNDS rounds (default 3). Further arguments go
# to the test.
#
#   backup      the data at risk, and the costs of backup and restore; needs KVD_TEST_WEED and 30 GB of disk
#   links       requests under broken links, against release 0.5.0; needs root on Linux and nft
#   placement   the effect of rebuilding, moving and splitting a 256 MiB partition on 5,000 puts/s
#   queue       the partitions that remain after a queue has passed through 200 of them
#   regions     puts after restarts, the loss of a region, and requests from each region; needs Linux
source "$(dirname "$0")/../harness/suite.sh"

rounds=${ROUNDS:-3}
measure() { go test -run '^$' -benchtime 1x "$@"; }
case ${1:-} in
backup) KVD_TEST_WEED=${KVD_TEST_WEED:-weed} measure -bench '^BenchmarkS3' -timeout 2h -v ./test/system/backup -megabytes 2000 -rounds "$rounds" "${@:2}" ;;
links) measure -bench . -timeout 2h ./test/system/links -rounds "$rounds" "${@:2}" ;;
placement) measure -bench Placement -count "$rounds" ./test/system/elastic "${@:2}" ;;
queue) measure -bench Queue -timeout 0 -count "$rounds" ./test/system/elastic "${@:2}" ;;
regions) go test -C test/system/regions -run Measure -parallel 8 -timeout 30m -rounds "$rounds" "${@:2}" ;;
*)
	echo "name a measurement: backup, links, placement, queue or regions" >&2
	exit 2
	;;
esac
