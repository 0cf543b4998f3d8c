"""A client of the registry's REST API that neither caches nor retries."""

import http.client
import json
import select
from typing import Any, NamedTuple
from urllib.parse import urlsplit

HEADERS = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
# The body of a request or response.
Json = Any


class Response(NamedTuple):
    status: int
    body: Json


class Api:
    """One connection, for one thread. It reconnects when necessary."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=30)

    def request(self, method: str, path: str, body: Json = None) -> Response:
        """Raises `ConnectionRefusedError` if nothing was sent, or another `OSError`."""
        connection = self.connection
        # An idle connection is readable only if the server has closed it.
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:
            connection.close()
        try:
            payload = None if body is None else json.dumps(body).encode()
            connection.request(method, path, payload, HEADERS)
            response = connection.getresponse()
            content = response.read()
        except http.client.HTTPException as error:
            connection.close()
            raise ConnectionResetError(error) from error
        except OSError:
            connection.close()
            raise
        try:
            return Response(response.status, json.loads(content))
        except ValueError:
            # Karapace reports some temporary failures as plain text.
            if response.status == 500:
                return Response(500, {"text": content})
            raise RuntimeError(f"{method} {path}: {response.status} with {content!r}") from None

    def call(self, method: str, path: str, body: Json = None) -> Json:
        """Returns the body of a response, which must be a success."""
        response = self.request(method, path, body)
        if response.status != 200:
            raise RuntimeError(f"{method} {self.url}{path} with {body}: {response}")
        return response.body

    def get(self, path: str) -> Json:
        return self.call("GET", path)

    def register(self, subject: str, schema: Json) -> int:
        return int(self.call("POST", f"/subjects/{subject}/versions", schema)["id"])

    def delete_permanently(self, path: str) -> None:
        self.call("DELETE", path)
        self.call("DELETE", f"{path}?permanent=true")


def avro_schema(*fields: str) -> Json:
    """Returns the request body for a record of optional fields. All of these are compatible."""
    declared = [{"name": name, "type": "string", "default": ""} for name in fields]
    schema = {"type": "record", "name": "Event", "fields": declared}
    return {"schema": json.dumps(schema, separators=(",", ":"))}
