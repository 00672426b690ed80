"""Serves the files of the working directory, and its repository r.git, over TLS; that also as private.git, for a token."""

import base64
import http.server
import ssl
import subprocess


class Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.path.startswith(("/r.git/", "/private.git/")):
            self.git("advertisement", b"", "--advertise-refs")
        else:
            super().do_GET()

    def do_POST(self):
        self.git("result", self.rfile.read(int(self.headers["Content-Length"])))

    def git(self, kind, asked, *flags):
        token = "Basic " + base64.b64encode(b"x-access-token:sesame").decode()
        if self.path.startswith("/private.git/") and self.headers["Authorization"] != token:
            return self.send_error(403)
        command = ["env", "GIT_PROTOCOL=version=2", "git", "upload-pack", "--stateless-rpc", *flags, "r.git"]
        answer = subprocess.check_output(command, input=asked)
        self.send_response(200)
        self.send_header("Content-Type", f"application/x-git-upload-pack-{kind}")
        self.send_header("Content-Length", len(answer))
        self.end_headers()
        self.wfile.write(answer)


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("cert.pem", "key.pem")
server = http.server.HTTPServer(("127.0.0.1", 8000), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
