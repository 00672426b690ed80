"""A DNS server that knows no name. Without one, a lookup of a service that has yet to start would wait for its timeout."""

import socket
import sys

NO_SUCH_NAME = b"\x81\x83"
HEADER_BYTES = 12

server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind((sys.argv[1], 53))
while True:
    query, client = server.recvfrom(512)
    # The name ends with a zero, and its type and class follow.
    question = query[HEADER_BYTES : query.index(0, HEADER_BYTES) + 5]
    server.sendto(query[:2] + NO_SUCH_NAME + b"\0\1" + bytes(6) + question, client)
