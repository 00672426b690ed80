"""A web server whose page is its host name. Unlike busybox's, it keeps connections open, so a proxy reuses them."""
import socket
import socketserver

page = socket.gethostname()
response = f"HTTP/1.1 200 OK\r\nContent-Length: {len(page)}\r\n\r\n{page}".encode()


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            if line == b"\r\n":
                self.wfile.write(response)


socketserver.ThreadingTCPServer.request_queue_size = 128
socketserver.ThreadingTCPServer(("", 80), Handler).serve_forever()
