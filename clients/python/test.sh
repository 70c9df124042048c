#!/usr/bin/env bash
# Lints and tests the Python client, and runs docs/build/languages.md and the released client's tests. It
# needs the programs in environment.yml. The arguments go to pytest.
source "$(dirname "$0")/../../test/harness/suite.sh"

make --no-print-directory build
export KVD_TEST_BINARIES=$bin
cd clients/python
driver=../../test/checkers/conformance/testdata/driver.py
ruff format --config pyproject.toml --check "$driver"
ruff check --config pyproject.toml "$driver"
mypy src "$driver"
ruff format --check .
ruff check .
mypy
python3 -m pytest -q "$@"
../../test/compat/upgrade/python.sh
