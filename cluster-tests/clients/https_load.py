"""https_load.py ADDRESS ROOT NAME...: 20 requests a second for each name until SIGTERM, whether or not earlier ones hang.

Prints `NAME ok SERIAL PAGE` or `NAME failed REASON` for each. SERIAL is that of the certificate, which ROOT must have signed.
"""
import http.client
import os
import signal
import socket
import ssl
import sys
import threading
import time

address, root, *names = sys.argv[1:]
context = ssl.create_default_context(cafile=root)
stops = []
signal.signal(signal.SIGTERM, lambda *_: stops.append(True))


def ask(name):
    try:
        plain = socket.create_connection((address, 443), timeout=30)
        with context.wrap_socket(plain, server_hostname=name) as tls:
            serial = tls.getpeercert()["serialNumber"]
            tls.sendall(f"GET / HTTP/1.1\r\nHost: {name}\r\n\r\n".encode())
            response = http.client.HTTPResponse(tls)
            response.begin()
            page = response.read().decode().strip()
        result = f"ok {serial} {page}" if response.status == 200 else f"failed {response.status}"
    except Exception as error:
        result = f"failed {type(error).__name__}"
    os.write(1, f"{name} {result}\n".encode())


while not stops:
    for name in names:
        threading.Thread(target=ask, args=[name]).start()
    time.sleep(0.05)
