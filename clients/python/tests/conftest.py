import uuid
from collections.abc import Iterator

import pytest
from cluster import Cluster

import kvd


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster"), 3) as running:
        yield running


@pytest.fixture
def db(cluster: Cluster) -> Iterator[kvd.Client]:
    """A client for a new keyspace, whose two partitions meet at "m"."""
    name = uuid.uuid4().hex
    cluster.cli("keyspace", "create", name, "--split-at", "m")
    with cluster.client(name) as client:
        yield client
