"""The application of the host drill. Its pool keeps its connections to PostgreSQL, and has no time-outs.

POST /7 stores the number 7 as a row and as an upload. GET / lists the numbers that have both.
"""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2.pool  # type: ignore[import-untyped]

UPLOADS = Path("/uploads")
# With one connection, a request that hangs stops the replica, as a full pool does under real load.
pool = psycopg2.pool.ThreadedConnectionPool(0, 1, "sslmode=disable gssencmode=disable")
# It keeps this many open. The constructor would open them before the database is there.
pool.minconn = 1


def query(statement: str, *values: int) -> list[int]:
    connection = pool.getconn()
    try:
        with connection, connection.cursor() as cursor:
            cursor.execute(statement, values)
            return [number for (number,) in cursor]
    finally:
        pool.putconn(connection)


def store(number: int) -> list[int]:
    rows = query("insert into numbers values (%s) returning number", number)
    with (UPLOADS / str(number)).open("w") as upload:
        upload.write(str(number))
        upload.flush()
        os.fsync(upload)
    return rows


def stored() -> list[int]:
    uploads = {path.name for path in UPLOADS.iterdir() if path.read_text() == path.name}
    return [number for number in query("select number from numbers") if str(number) in uploads]


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            numbers = store(int(self.path[1:])) if self.command == "POST" else stored()
            status, text = 200, "".join(f"{number}\n" for number in numbers)
        except (OSError, psycopg2.Error) as error:
            status, text = 503, str(error)
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


ThreadingHTTPServer(("", 8000), Shop).serve_forever()
