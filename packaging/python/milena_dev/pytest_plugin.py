"""The pytest fixture `milena`."""

from collections.abc import Iterator

import pytest

from milena_dev import Cluster, start


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line("markers", "milena(**options): the options of milena_dev.start()")


@pytest.fixture
def milena(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster for each test, with the options of `@pytest.mark.milena`."""
    marker = request.node.get_closest_marker("milena")
    with start(*marker.args, **marker.kwargs) if marker else start() as cluster:
        yield cluster
