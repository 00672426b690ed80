"""Makes the files of a registry with large:gzip and large:zstd: 500 MB of this machine's /usr, in 20 layers.

    unshare --net python3 large-image.py DIRECTORY
"""

import hashlib
import json
import os
import subprocess
import sys
import tarfile
import tempfile

LAYERS, LAYER_BYTES = 20, 25_000_000
# Larger files would make the layers unequal.
LARGEST_FILE = 4_000_000


def files():
    for top in ("/usr/bin", "/usr/include", "/usr/lib", "/usr/share"):
        for directory, below, names in os.walk(top):
            below.sort()
            for path in (os.path.join(directory, name) for name in sorted(names)):
                if not os.path.islink(path) and os.path.getsize(path) < LARGEST_FILE:
                    yield path


def write(name, value):
    with open(name, "w") as file:
        json.dump(value, file)


def archive():
    paths, layers, digests = files(), [f"{number}.tar" for number in range(LAYERS)], []
    for layer in layers:
        with tarfile.open(layer, "w", format=tarfile.GNU_FORMAT) as tar:
            while tar.offset < LAYER_BYTES:
                tar.add(next(paths, None) or sys.exit("this machine's /usr is too small"))
        with open(layer, "rb") as file:
            digests.append("sha256:" + hashlib.sha256(file.read()).hexdigest())
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    write("config.json", {"architecture": architecture, "os": "linux", "config": {}, "rootfs": {"type": "layers", "diff_ids": digests}})
    write("manifest.json", [{"Config": "config.json", "Layers": layers}])
    subprocess.check_call(["tar", "-cf", "image.tar", "manifest.json", "config.json", *layers])


target = os.path.abspath(sys.argv[1])
with tempfile.TemporaryDirectory(dir=os.path.dirname(target)) as work:
    os.chdir(work)
    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    write("registry.yml", {"version": "0.1", "storage": {"filesystem": {"rootdirectory": work + "/files"}}, "http": {"addr": "127.0.0.1:5000"}})
    registry = subprocess.Popen(["docker-registry", "serve", "registry.yml"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        archive()
        for kind in ("gzip", "zstd"):
            copy = ["skopeo", "--insecure-policy", "copy", "-q"]
            # Copy through a directory, or skopeo would reuse the layers that the registry already has.
            subprocess.check_call([*copy, "--dest-compress-format", kind, "docker-archive:image.tar", f"oci:{kind}"])
            subprocess.check_call([*copy, "--preserve-digests", "--dest-tls-verify=false", f"oci:{kind}", f"docker://127.0.0.1:5000/large:{kind}"])
    finally:
        registry.kill()
    os.rename("files", target)
