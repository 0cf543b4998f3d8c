"""A pytest plugin that spreads the requests of confluent-kafka-python's tests over our nodes."""

import importlib
import os
from typing import Any

from .plugin import Session


def pytest_configure(config: Any) -> None:
    session = Session(config)
    os.environ.update(BROKERS=session.cluster.address(), SR_URL=session.cluster.urls[0])

    module = "confluent_kafka.schema_registry._sync.schema_registry_client"
    client = importlib.import_module(module)._RestClient
    send = client.send_http_request
    client.send_http_request = lambda self, _, *rest: send(self, session.next_url(), *rest)

    # The original sleeps for a second, although producers wait for a new topic anyway.
    fixture = importlib.import_module("tests.integration.cluster_fixture").KafkaClusterFixture
    fixture.create_topic_and_wait_propogation = fixture.create_topic
