"""python-on-whales builds and runs Compose through the `docker` in PATH."""
from pathlib import Path

from python_on_whales import DockerClient, docker

assert docker.buildx.is_installed() and docker.compose.is_installed()
assert {it.name for it in docker.info().client_info.plugins} == {"buildx", "compose"}
assert docker.buildx.inspect().nodes[0].status == "running"

image = docker.build("image", build_args={"WORD": "whales"}, progress=False)
assert docker.run(image, ["cat", "/word"], remove=True) == "whales"
with docker.buildx.create(use=True, bootstrap=True) as builder:
    assert docker.buildx.inspect().name == builder.name
    image = docker.build("image", builder=builder, tags="named", load=True, progress=False)
    assert image.repo_tags == ["named:latest"]
    docker.buildx.stop(builder)
assert [it.name for it in docker.buildx.list()] == ["default"]

Path("whales.yaml").write_text("services: {a: {build: image, command: sleep 600, init: true}}")
compose = DockerClient(compose_files=["whales.yaml"], compose_project_name="whales").compose
compose.up(detach=True, build=True, quiet=True)
assert [it.state.running for it in compose.ps()] == [True]
assert list(compose.config().services) == ["a"]
assert compose.execute("a", ["cat", "/word"], tty=False) == "none"
compose.down(quiet=True)
assert compose.ps(all=True) == []
