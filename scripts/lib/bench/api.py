"""A client of Docker's HTTP API, which both engines serve."""

import http.client
import json
import socket
from pathlib import Path
from typing import Any

from .system import LIMIT_SECONDS, Failure


class Api(http.client.HTTPConnection):
    """One connection, which is opened again after an error."""

    def __init__(self, path: Path, timeout: float = LIMIT_SECONDS) -> None:
        super().__init__("localhost", timeout=timeout)
        self.path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self.path))

    def call(self, method: str, path: str, body: object = None) -> Any:
        try:
            self.request(method, path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
            reply = self.getresponse()
            text = reply.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self.close()
            raise Failure(f"{method} {path}: {error}") from error
        if reply.status >= 300:
            raise Failure(f"{method} {path}: {reply.status} {text.strip()}")
        return json.loads(text) if text else None

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def post(self, path: str, body: object) -> Any:
        return self.call("POST", path, body)
