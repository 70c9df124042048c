# The programs that `make release` and the tests in test/repo/packages and test/repo/vm need, besides buildah.
channels: [conda-forge, nodefaults]
dependencies:
  - kubernetes-helm=4.2
  - kubernetes-server=1.34
  - kubernetes-client=1.34
  - kubernetes-node=1.34
  - coredns>=1.8.4
  - python=3.10
  - pip
  - setuptools>=70.1
  - httptools
  - actionlint
  - shellcheck
