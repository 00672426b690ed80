"""Makes common docker-py calls against DOCKER_HOST. The argument names an image with busybox."""

import io
import socket
import sys
import tarfile
import time
import urllib.request

import docker
from docker.utils.socket import frames_iter

IMAGE = sys.argv[1]
client = docker.from_env()
began = int(time.time()) - 1


def same(seen, expected):
    assert seen == expected, f"{seen!r} instead of {expected!r}"


def refused(kind, call, *args, **options):
    try:
        call(*args, **options)
    except kind as error:
        return error
    raise AssertionError(f"{call} {args} was not refused")


def runs():
    same(client.info()["OSType"], "linux")
    same(client.containers.run(IMAGE, ["sh", "-c", "echo $A"], environment={"A": "b"}, remove=True), b"b\n")
    error = refused(docker.errors.ContainerError, client.containers.run, IMAGE, "sh -c 'echo no >&2; exit 3'", remove=True)
    same((error.exit_status, error.stderr), (3, b"no\n"))
    refused(docker.errors.ImageNotFound, client.containers.create, "absent:1", "true")
    refused(docker.errors.NotFound, client.containers.get, "absent")


def one_container_for_each_stage_of_a_pipeline():
    stage = client.containers.create(IMAGE, "sh", stdin_open=True)
    for code in (4, 0):
        stream = stage.attach_socket(params={"stdin": 1, "stdout": 1, "stream": 1})
        stage.start()
        stream._sock.sendall(b"echo stage; exit %d\n" % code)
        stream._sock.shutdown(socket.SHUT_WR)
        same(b"".join(data for _, data in frames_iter(stream, False)), b"stage\n")
        same(stage.wait()["StatusCode"], code)
    stage.remove()


def a_server():
    network, volume = client.networks.create("py"), client.volumes.create("pages")
    web = client.containers.create(
        IMAGE, "sh -c 'httpd -p 80 -h /www; echo ready; exec sleep 1000'", name="web", labels={"of": "py"}, network="py",
        ports={"80/tcp": None}, volumes={"pages": {"bind": "/www", "mode": "rw"}}, mem_limit="64m", init=True, detach=True)
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        entry = tarfile.TarInfo("index.html")
        entry.size = 5
        tar.addfile(entry, io.BytesIO(b"hello"))
    assert web.put_archive("/www", archive.getvalue())
    web.start()
    same(next(web.logs(stream=True)), b"ready\n")
    web.reload()
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    same(direct.open("http://127.0.0.1:" + web.ports["80/tcp"][0]["HostPort"], timeout=30).read(), b"hello")
    same(client.containers.run(IMAGE, "wget -qO- web", network="py", remove=True), b"hello")
    same(tuple(web.exec_run("sh -c 'echo o; echo e >&2; touch /made; exit 2'", demux=True)), (2, (b"o\n", b"e\n")))
    chunks, stat = web.get_archive("/www/index.html")
    same((stat["size"], tarfile.open(fileobj=io.BytesIO(b"".join(chunks))).getnames()), (5, ["index.html"]))
    assert {"Path": "/made", "Kind": 1} in web.diff()
    assert any("httpd" in row[-1] for row in web.top()["Processes"])
    web.update(mem_limit="32m")
    same(web.stats(stream=False, one_shot=True)["memory_stats"]["limit"], 32 << 20)
    web.pause()
    web.rename("site")
    same([(c.name, c.status) for c in client.containers.list(filters={"label": "of=py"})], [("site", "paused")])
    web.unpause()
    web.commit("made", "1")
    same(refused(docker.errors.APIError, volume.remove).status_code, 409)
    web.restart(timeout=0)
    web.kill()
    same(web.wait()["StatusCode"], 137)
    same(client.containers.prune()["ContainersDeleted"], [web.id])
    volume.remove()
    network.remove()
    events = client.events(since=began, until=int(time.time()) + 1, filters={"container": web.id}, decode=True)
    same({"create", "start", "pause", "rename", "die", "destroy"} - {event["Action"] for event in events}, set())


def images():
    image = client.images.get("made:1")
    saved = b"".join(image.save(named=True))
    client.images.remove("made:1")
    same([loaded.id for loaded in client.images.load(saved)], [image.id])
    same(client.containers.run("made:1", "ls /made", remove=True), b"/made\n")
    same(len(image.history()), 2)
    same(len(client.df()["Images"]), 2)


for part in (runs, one_container_for_each_stage_of_a_pipeline, a_server, images):
    part()
print("all is well")
