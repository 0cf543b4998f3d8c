"""Submits the console's form "Edit and resend" as a browser does."""

import json
from html.parser import HTMLParser
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

OPENER = build_opener(ProxyHandler({}))


class ProduceForm(HTMLParser):
    """The hidden fields and the value of the form."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.fields: dict[str, str] = {"value": ""}
        self.is_in_value = False
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: value or "" for name, value in attrs}
        self.is_in_value = tag == "textarea" and attributes["name"] == "value"
        if attributes.get("type") == "hidden":
            self.fields[attributes["name"]] = attributes["value"]

    def handle_data(self, data: str) -> None:
        if self.is_in_value:
            self.fields["value"] += data


def resend(console: str, topic: str, offset: int) -> bytes | str:
    """Resends a value as unchanged JSON. Returns the stored bytes, or why the console declines."""
    records = f"{console}/console/topics/{topic}/records"
    with OPENER.open(f"{records}/new?partition=0&offset={offset}") as page:
        fields = ProduceForm(page.read().decode()).fields
    if "value_prefix" not in fields:
        return fields["value_notice"]
    body = urlencode({**fields, "value_format": "schema"}).encode()
    try:
        with OPENER.open(Request(records, body, {"Sec-Fetch-Site": "same-origin"})) as page:
            link = page.read().decode().split("/records/view?")[1].split('"')[0]
    except HTTPError as error:
        raise ValueError(f"{json.dumps(fields)} is rejected: {error.read().decode()}") from error
    with OPENER.open(f"{records}/view?{link.replace('&amp;', '&')}&download=value") as value:
        return bytes(value.read())
