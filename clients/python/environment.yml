# The programs that test.sh needs, besides Go, git and curl. Python is the oldest version
# that the client supports. The linters are pinned, because new versions add rules.
channels: [conda-forge, nodefaults]
dependencies:
  - python=3.10
  - pip
  - setuptools
  - pytest
  - httptools
  - greenlet
  - aiohttp
  - ruff=0.16
  - mypy=1.20
  - nodejs>=26
  - typescript=5.9
  - biome=2.4
  - jq
