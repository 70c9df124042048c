#!/usr/bin/env bash
# Runs the Python tests of the last release against the server in KVD_TEST_BINARIES, with the released
# package and with the package of this tree. The arguments are passed to pytest.
set -euo pipefail
release=31db806d87ccbd0a5fdef32b29d95c836eef4f52
# The tests that rely on behavior for whose change CHANGELOG.md has an upgrade step, or on private parts
# of the package. Each line is PACKAGE:TEST or PACKAGE:FILE with a comment that names the change. PACKAGE is
# released, current or both.
excused=(
	current:tests/test_identity.py # it imports the check for nodes of 0.3.0, and adopts another cluster
	current:tests/test_retries.py::test_node_without # nodes of 0.3.0 are refused
	# It plants a node's error without its field "cause". This tree's test of that name plants a whole one.
	current:tests/test_retries.py::test_unknown_outcome_claims_nothing
	current:tests/test_bodies.py::test_older_node_and_short_urls # nodes of 0.3.0 are refused
	'current:tests/test_bodies.py::test_same_meaning[True-65000]' # nodes of 0.3.0 are refused
	both:tests/test_mistakes.py::test_blank_arguments # blank conditions and prefixes are refused
	both:tests/test_parity.py::test_exceptions_and_context # it deletes an empty prefix
	both:tests/test_transactions.py::test_reads_see_own_writes # it deletes ranges with blank bounds
	both:tests/test_mistakes.py::test_retry_keeps_its_input # it deletes every key without "all"
	both:tests/test_transactions.py::test_what_conflicts # it deletes every key without "all"
	current:tests/test_aio.py::test_warning_names_the_caller # if_value=None is refused
	current:tests/test_arguments.py::test_released_behavior # reverse=None is refused
	current:tests/test_wheel.py::test_orders_take_effect_once # resume=None is refused
	current:tests/test_target.py::test_valid # a slash without a keyspace is refused
	current:tests/test_target.py::test_empty_tls # an empty tls is refused
	both:tests/test_mistakes.py::test_credentials # kvcli revokes all tokens only with all-tokens
	current:tests/test_docs.py::test_offline_installation # the package needs httptools
	current:tests/test_wheel.py::test_no_dependencies # the package needs httptools
)
root=$(cd "$(dirname "$0")/../../.." && pwd)
export KVD_TEST_BINARIES=${KVD_TEST_BINARIES:-$root/bin}
work=$(mktemp -d)
trap 'wait; rm -rf "$work"' EXIT

# run released|current ARGS... runs the release's tests with that package.
run() {
	local package=$1 entry option
	shift
	for entry in ${excused[@]+"${excused[@]}"}; do
		if [[ $entry == "$package":* || $entry == both:* ]]; then
			[[ $entry == *::* ]] && option=--deselect || option=--ignore
			set -- "$option" "${entry#*:}" "$@"
		fi
	done
	# The tests also read the release's manual and test data.
	mkdir "$work/$package"
	cd "$work/$package"
	git -C "$root" archive "$release" | tar -x
	cd clients/python
	if [[ $package == current ]]; then
		rm -r src
		cp -R "$root"/clients/python/{src,pyproject.toml} .
		export PIP_NO_DEPS=1 # the tests install the package without an index, and httptools is present
	fi
	echo "the tests of ${release:0:7} with the $package package"
	python3 -m pytest -q "$@"
}

# The tests mostly wait, so the two packages run side by side.
run current "$@" >"$work/output" 2>&1 &
current=$!
status=0
run released "$@" &
wait $! || status=$?
wait "$current" || status=$?
cat "$work/output"
exit "$status"
