"""The pytest fixture `milena`."""

from collections.abc import Iterator
from typing import Any

import pytest

from milena_dev import Cluster, start


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line("markers", "milena(**options): the options of milena_dev.start()")


@pytest.fixture
def milena(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster for each test, with the options of `@pytest.mark.milena`.

    The markers of the module, the class and the test add up. The closest one decides an option,
    a setting or a topic that several have.
    """
    options: dict[str, Any] = {}
    settings: dict[str, str | int | bool] = {}
    topics: dict[str, str] = {}
    for marker in reversed(list(request.node.iter_markers("milena"))):
        if marker.args:
            raise TypeError("the marker milena takes only named options, such as nodes=3")
        options.update(marker.kwargs)
        settings.update(options.pop("settings", None) or {})
        listed = options.pop("topics", ())
        for topic in [listed] if isinstance(listed, str) else listed:
            topics[topic.partition(":")[0]] = topic
    with start(**options, settings=settings, topics=topics.values()) as cluster:
        yield cluster
