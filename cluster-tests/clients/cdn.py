"""A CDN before the address in the argument: it redirects all of port 80 to HTTPS, and relays port 443."""
import asyncio
import sys


async def redirect(reader, writer):
    lines = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
    host = next(line.split(":")[1].strip() for line in lines if line.lower().startswith("host:"))
    location = f"https://{host}{lines[0].split()[1]}"
    writer.write(f"HTTP/1.1 301 Moved\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n".encode())
    writer.close()


async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
    writer.close()


async def relay(reader, writer):
    origin_reader, origin_writer = await asyncio.open_connection(sys.argv[1], 443)
    await asyncio.gather(copy(reader, origin_writer), copy(origin_reader, writer))


async def main():
    plain = await asyncio.start_server(redirect, "0.0.0.0", 80)
    secure = await asyncio.start_server(relay, "0.0.0.0", 443)
    await asyncio.gather(plain.serve_forever(), secure.serve_forever())


asyncio.run(main())
