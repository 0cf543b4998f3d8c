"""Calls Milena's validator."""

import json
import os
import subprocess
from typing import Any

DRAFTS = {
    "draft4": "http://json-schema.org/draft-04/schema#",
    "draft6": "http://json-schema.org/draft-06/schema#",
    "draft7": "http://json-schema.org/draft-07/schema#",
    "draft2019-09": "https://json-schema.org/draft/2019-09/schema",
    "draft2020-12": "https://json-schema.org/draft/2020-12/schema",
}


def request(
    schema: object, documents: list[Any], references: dict[str, str], old: object = None
) -> str:
    fields = {
        "schema": json.dumps(schema),
        "documents": [json.dumps(document) for document in documents],
        "references": list(references.items()),
        "old": None if old is None else json.dumps(old),
    }
    return json.dumps(fields) + "\n"


def verdicts(requests: list[str]) -> list[dict[str, Any]]:
    output = subprocess.check_output(os.environ["JSON_VERDICTS"], input="".join(requests).encode())
    return [json.loads(line) for line in output.splitlines()]
