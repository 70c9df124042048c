# The programs that `make test-helm`, `make test-vm`, `make release` and `make test-release` need, besides buildah.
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
  - actionlint
  - shellcheck
