"""Images as the tools that people use write them, around the same layers, so that each must give the same root.

    for tool, files, packing in archives(layers):    # layers: uncompressed tar archives, lowest first
        write_archive(path, files, packing)

Files map paths to bytes, or to Link(target).
"""

import bz2
import collections
import gzip
import hashlib
import io
import json
import lzma
import tarfile

from architecture import OCI_ARCHITECTURE

Link = collections.namedtuple("Link", "target")
OCI, DOCKER = "application/vnd.oci.image.", "application/vnd.docker."
PACKINGS = {"": bytes, "gzip": gzip.compress, "xz": lzma.compress, "bzip2": bz2.compress}


def sha(data):
    return hashlib.sha256(data).hexdigest()


def config_of(layers, architecture=OCI_ARCHITECTURE, **config):
    return json.dumps({
        "architecture": architecture, "os": "linux",
        "config": {"Env": ["LANG=C", "MADE=by them", "SET=by them", "HOME=/root"], "WorkingDir": "/srv", "Entrypoint": ["/bin/sh"], "Cmd": ["-i"],
                   **config},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha(layer)}" for layer in layers]},
    }).encode()


def write_archive(path, files, packing=""):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            if isinstance(data, Link):
                entry.type, entry.linkname = tarfile.SYMTYPE, data.target
                tar.addfile(entry)
            else:
                entry.size = len(data)
                tar.addfile(entry, io.BytesIO(data))
    with open(path, "wb") as f:
        f.write(PACKINGS[packing](out.getvalue()))


class Layout:
    """The files of an OCI image layout."""

    def __init__(self):
        self.files, self.entries = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}, []

    def blob(self, data, kind):
        self.files[f"blobs/sha256/{sha(data)}"] = data
        return {"mediaType": kind, "digest": f"sha256:{sha(data)}", "size": len(data)}

    def manifest(self, layers, packed=None, kind=f"{OCI}layer.v1.tar", config=None):
        return self.blob(json.dumps({
            "schemaVersion": 2,
            "config": self.blob(config or config_of(layers), f"{OCI}config.v1+json"),
            "layers": [self.blob(layer, kind) for layer in packed or layers],
        }).encode(), f"{OCI}manifest.v1+json")

    def index(self, entries):
        return self.blob(json.dumps({"schemaVersion": 2, "manifests": entries}).encode(), f"{OCI}index.v1+json")

    def done(self, entries, docker=None):
        self.files["index.json"] = json.dumps({"schemaVersion": 2, "manifests": entries}).encode()
        if docker is not None:
            self.files["manifest.json"] = json.dumps(docker).encode()
        return self.files


def platform(architecture=OCI_ARCHITECTURE, variant="", system="linux"):
    return {"platform": {"architecture": architecture, "os": system} | ({"variant": variant} if variant else {})}


def names(tag):
    return {"annotations": {"io.containerd.image.name": f"docker.io/library/{tag}", "org.opencontainers.image.ref.name": tag.split(":")[-1]}}


def docker_entry(config, layers, *tags):
    return {"Config": config, "RepoTags": list(tags) or None, "Layers": layers}


def docker_archives(layers):
    """With a manifest.json alone."""
    config, ids = config_of(layers), [sha(layer) for layer in layers]
    zipped = [gzip.compress(layer, mtime=0) for layer in layers]
    saved = {f"{sha(config)}.json": config}
    for i, layer in enumerate(layers):  # docker links to a layer that it has written already
        first = layers.index(layer)
        saved[f"{i}/layer.tar"] = layer if first == i else Link(f"../{first}/layer.tar")
    entry = docker_entry(f"{sha(config)}.json", [f"{i}/layer.tar" for i in range(len(layers))], "x:1")
    yield "docker 20 to 24", saved | {"manifest.json": json.dumps([entry]).encode()}, "gzip"

    podman = {f"{i}.tar": layer for i, layer in zip(ids, layers)} | {f"{i}/layer.tar": Link(f"../{i}.tar") for i in ids}
    entry = docker_entry(f"{sha(config)}.json", [f"{i}.tar" for i in ids], "localhost/x:1")
    yield "podman save", podman | {f"{sha(config)}.json": config, "manifest.json": json.dumps([entry]).encode()}, "xz"

    blobs = {f"{sha(z)}.tar.gz": z for z in zipped}
    entries = [docker_entry(f"sha256:{sha(config)}", [f"{sha(z)}.tar.gz" for z in zipped], tag) for tag in ("x:1", "x:2")]
    yield "crane, ko, kaniko", {f"sha256:{sha(config)}": config, **blobs, "manifest.json": json.dumps(entries).encode()}, ""
    entry = docker_entry("config.json", [f"{sha(z)}.tar.gz" for z in zipped], "x:1")
    yield "jib", {"config.json": config, **blobs, "manifest.json": json.dumps([entry]).encode()}, ""


def oci_archives(layers):
    """With an index.json, and perhaps a manifest.json."""
    config = config_of(layers)
    docker = [docker_entry(f"blobs/sha256/{sha(config)}", [f"blobs/sha256/{sha(layer)}" for layer in layers], "x:1")]
    zipped = [gzip.compress(layer, mtime=0) for layer in layers]

    oci = Layout()
    image = oci.manifest(layers)
    yield "docker 25, two tags", oci.done([image | names("x:1"), image | names("x:latest")], docker), ""
    oci = Layout()
    yield "docker 25.0.0, layers in another order", oci.done([oci.manifest(layers, layers[::-1])], docker), ""
    oci = Layout()
    oci.manifest(layers)
    yield "docker 25.0.0, by digest", oci.done(None, docker), ""

    oci = Layout()
    proof = oci.manifest([], [b"{}"], "application/vnd.in-toto+json", config=b'{"architecture": "unknown", "os": "unknown"}')
    newer = oci.manifest([b"for newer processors"])
    index = oci.index([newer | platform(variant="v3"), oci.manifest(layers, zipped, f"{DOCKER}image.rootfs.diff.tar.gzip") | platform(),
                       {"mediaType": f"{OCI}manifest.v1+json", "digest": f"sha256:{'0' * 64}", "size": 1} | platform("arm64"),
                       proof | platform("unknown", system="unknown")])
    yield "buildkit, with attestations and platforms", oci.done([index | names("x:1")]), "bzip2"
    oci = Layout()
    signature = oci.manifest([b"{}"], [b"{}"], "application/vnd.dev.cosign.simplesigning.v1+json")
    yield "cosign save", oci.done([oci.manifest(layers), signature]), ""


def archives(layers):
    """Of each: the tool, the files, the packing."""
    yield from docker_archives(layers)
    yield from oci_archives(layers)


def plain_folder(layers):
    """What skopeo writes to dir:, and podman as docker-dir: a folder, not an archive."""
    oci = Layout()
    manifest = oci.manifest(layers, [gzip.compress(layer, mtime=0) for layer in layers], f"{DOCKER}image.rootfs.diff.tar.gzip")
    files = {path.rsplit("/", 1)[-1]: data for path, data in oci.files.items()}
    files["manifest.json"] = files.pop(manifest["digest"].split(":")[1])
    return {**files, "version": b"Directory Transport Version: 1.1\n"}


def two_images():
    """What docker writes for two images at once."""
    oci = Layout()
    images = {tag: oci.manifest([], config=config_of([]) + b" " * i) for i, tag in enumerate(("a:1", "b:1"))}
    return oci.done([image | names(tag) for tag, image in images.items()], [docker_entry(tag, [], tag) for tag in images])
