"""An S3 server in memory, on port 9000 of the loopback device. `GET /counts` returns what it has served since the last such request.

`GET /counts?delay=MILLISECONDS` also delays each later answer.

Where providers differ, it behaves as the strictest one: a write needs a length, as on Amazon and Ceph, and the deletion of a missing file
fails, as on Google. The entries of a list have the fields of Amazon's, and so their size.
"""

import collections
import http.server
import time
import urllib.parse

PAGE = 1000
files = {}
counts = collections.Counter()
settings = {}


def entry(key):
    fields = f"<LastModified>2026-01-01T00:00:00.000Z</LastModified><ETag>&quot;{'0' * 32}&quot;</ETag><Size>{len(files[key])}</Size>"
    return f"<Contents><Key>{key}</Key>{fields}<StorageClass>STANDARD</StorageClass></Contents>"


def page(prefix, after, delimiter, size):
    keys = sorted(key for key in list(files) if key.startswith(prefix) and key > after)
    folders = {prefix + key[len(prefix) :].split("/")[0] for key in keys if delimiter and "/" in key[len(prefix) :]}
    keys = [key for key in keys if not (delimiter and "/" in key[len(prefix) :])]
    entries = [entry(key) for key in keys[:size]]
    entries += [f"<CommonPrefixes><Prefix>{folder}/</Prefix></CommonPrefixes>" for folder in sorted(folders)]
    if len(keys) > size:
        entries.append(f"<IsTruncated>true</IsTruncated><NextContinuationToken>{keys[size - 1]}</NextContinuationToken>")
    return f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def parts(self):
        url = urllib.parse.urlsplit(self.path)
        return urllib.parse.unquote(url.path).removeprefix("/bucket/"), dict(urllib.parse.parse_qsl(url.query))

    def answer(self, kind, status, body=b""):
        counts.update({kind: 1, "bytes down": len(body)} if kind else {})
        time.sleep(int(settings.get("delay", 0)) / 1000)
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self):
        if "Content-Length" not in self.headers:
            self.answer("PUT", 411, b"<Code>MissingContentLength</Code>")
            return
        files[self.parts()[0]] = body = self.rfile.read(int(self.headers["Content-Length"]))
        counts["bytes up"] += len(body)
        self.answer("PUT", 200)

    def do_DELETE(self):
        if files.pop(self.parts()[0], None) is None:
            self.answer("DELETE", 404, b"<Code>NoSuchKey</Code>")
        else:
            self.answer("DELETE", 204)

    def do_GET(self):
        key, query = self.parts()
        if key == "/counts":
            text = ", ".join(f"{count} {kind}" for kind, count in sorted(counts.items()))
            counts.clear()
            settings.update(query)
            self.answer(None, 200, text.encode())
        elif "list-type" in query:
            size = int(query.get("max-keys", PAGE))
            self.answer("LIST", 200, page(query.get("prefix", ""), query.get("continuation-token", ""), "delimiter" in query, size))
        elif key not in files:
            self.answer("GET", 404, b"<Code>NoSuchKey</Code>")
        elif "Range" in self.headers:
            first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
            part = files[key][first : last + 1]
            self.answer("GET", 206 if part else 416, part or b"<Code>InvalidRange</Code>")
        else:
            self.answer("GET", 200, files[key])

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 64


Server(("127.0.0.1", 9000), Handler).serve_forever()
