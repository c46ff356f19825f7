"""A small client for the v1 scheduler and executor APIs. It needs only the standard library."""

import base64
import http.client
import json
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlsplit

Json = dict[str, Any]

# Errors after which a client subscribes again.
DISCONNECTED = (OSError, http.client.HTTPException)


class Refused(Exception):
    """The server refused a call, and will refuse it again."""


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def decode(text: str) -> bytes:
    return base64.b64decode(text)


class Client:
    """One subscription to a master or an agent."""

    def __init__(self, address: str, path: str, timeout: float | None = None, credentials: str | None = None) -> None:
        self.address = address
        self.path = path
        self.timeout = timeout
        self.headers = {"Content-Type": "application/json"}
        if credentials:
            self.headers["Authorization"] = "Basic " + encode(credentials.encode())

    def subscribe(self, call: Json) -> Iterator[Json]:
        """Yields events until the stream ends."""
        with self._post(call) as response:
            if 400 <= response.status < 500 and response.status != 404:
                raise Refused(response.read().decode().strip())
            if response.status != 200:
                raise ConnectionError(response.read().decode().strip())
            if stream_id := response.getheader("Mesos-Stream-Id"):
                self.headers["Mesos-Stream-Id"] = stream_id
            while length := response.readline():
                yield json.loads(response.read(int(length)))

    def send(self, call: Json) -> None:
        with self._post(call) as response:
            if response.status not in (200, 202):
                raise ConnectionError(f"{call['type']}: {response.read().decode().strip()}")

    def _post(self, call: Json) -> http.client.HTTPResponse:
        for _ in range(5):
            connection = http.client.HTTPConnection(self.address, timeout=self.timeout)
            connection.request("POST", self.path, json.dumps(call), {**self.headers, "Connection": "close"})
            response = connection.getresponse()
            if response.status != 307:
                return response
            self.address = urlsplit(response.getheader("Location", "")).netloc
            response.close()
        raise ConnectionError("too many redirects")
