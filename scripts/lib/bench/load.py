"""HTTP requests at a fixed rate from inside a container. Each resolves the service, connects, and is not retried."""

import http.client
import socket
import struct
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from .system import enter_network

REQUESTS_PER_SECOND = 200
# Shorter than TCP's first retransmission, so that a lost SYN always counts as a failure.
TIMEOUT_SECONDS = 0.9
CONTAINER_DNS = ("127.0.0.11", 53)


def resolve(name: str) -> str:
    """Returns the last address of the answer, whose order both engines vary."""
    with socket.socket(type=socket.SOCK_DGRAM) as dns:
        dns.settimeout(TIMEOUT_SECONDS)
        header = struct.pack("!6H", 1, 0x0100, 1, 0, 0, 0)
        dns.sendto(header + bytes([len(name)]) + name.encode() + struct.pack("!BHH", 0, 1, 1), CONTAINER_DNS)
        reply = dns.recv(512)
    answers, *other_records = struct.unpack_from("!3H", reply, 6)
    if not answers or any(other_records):
        raise OSError(f"{name} does not resolve")
    return socket.inet_ntoa(reply[-4:])


def request(service: str) -> str | None:
    """Returns the name of the container that answered, or None for a failure."""
    try:
        with closing(http.client.HTTPConnection(resolve(service), timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("GET", "/hostname")
            reply = connection.getresponse()
            return reply.read().decode().strip() if reply.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None


@contextmanager
def load(namespace: Path, service: str) -> Iterator[list[Future[str | None]]]:
    """Yields the growing list of requests. A request that hangs does not delay the next."""
    requests: list[Future[str | None]] = []
    stop = threading.Event()

    def send() -> None:
        began = time.monotonic()
        while not stop.wait(began + len(requests) / REQUESTS_PER_SECOND - time.monotonic()):
            requests.append(pool.submit(request, service))

    with ThreadPoolExecutor(REQUESTS_PER_SECOND, initializer=enter_network, initargs=(namespace,)) as pool:
        sender = pool.submit(send)
        try:
            yield requests
        finally:
            stop.set()
            sender.result()
