"""Builds the project `app` of tests/build/clients.rs with Docker's library for Python."""

import io
import json

import docker

client = docker.from_env()
image, log = client.images.build(path="app", tag="py:1", buildargs={"WORD": "py"}, labels={"k": "v"}, gzip=True)
assert image.tags == ["py:1"] and image.labels == {"k": "v"}, image.attrs
assert {"stream": "made-py\n"} in list(log)
assert client.containers.run(image, remove=True) == b"one\nmade-py\n"

child, _ = client.images.build(fileobj=io.BytesIO(b"FROM py:1\nENV A=b\n"), quiet=True)
assert "A=b" in child.attrs["Config"]["Env"]

# Callers treat each chunk of the stream as one line.
lines = [json.loads(piece) for piece in client.api.build(path="app", dockerfile="failing")]
assert lines[-1]["errorDetail"]["code"] == 7, lines

try:
    client.images.build(path="app", target="nowhere")
    raise SystemExit("a stage that is not there was built")
except docker.errors.APIError as error:
    assert error.status_code == 400 and "nowhere" in error.explanation, error

assert client.api.prune_builds(all=True)["CachesDeleted"]
print("all is well")
