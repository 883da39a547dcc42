"""The last checks: once all functions, saves and images are deleted, no daemon may keep their data.

They come before the cluster stops, because skep dev stop would remove what an agent has leaked."""

import glob
import os
import pathlib

from app import insist, rows
from checks import await_none
from disk import files_below
from roots import BASE

# How the paths of images, disks, instances and their networks begin.
STORES = ("images/", "volumes/", "instances/", "netns/i-")


def _stores(daemons):
    cluster = daemons.cluster
    return {os.path.join(place, store) for node in daemons.agents for store in STORES
            for place in (os.path.join(cluster.data, node, "data"), cluster.vault(node))}


def everything_can_be_deleted(daemons):
    """A leaked hold or save would keep the base image in use. The steps go with that image."""
    cluster = daemons.cluster
    for row in rows(cluster, "saved", "list"):
        cluster.skep("saved", "delete", row["name"], "--in", row["namespace"],
                     "--owner", row["owner"], "--yes")
    for row in rows(cluster, "function", "list"):
        cluster.skep("function", "delete", row["name"], "--yes")
    insist(cluster, "image", "delete", BASE, "--yes")
    insist(cluster, "image", "gc")  # Unused layers of weights otherwise stay until their space is needed.


def no_image_is_left(daemons):
    await_none(lambda: [(row["namespace"], row["name"]) for kind in ("image", "saved")
                        for row in rows(daemons.cluster, kind, "list")], "images that are left")


def no_mount_is_left(daemons):
    def left():
        stores = tuple(_stores(daemons))
        tables = [pathlib.Path(f"/proc/{daemons.cluster.pid(node)}/mountinfo").read_text()
                  for node in daemons.agents]
        points = {line.split()[4] for table in tables for line in table.splitlines()}
        return sorted(point for point in points if point.startswith(stores))

    await_none(left, "mounts that are left")


def no_data_is_left_on_nodes(daemons):
    """Both the files, and what the disk budget counts."""
    def counted(node, kind):
        return daemons.cluster.metric_of("skep_agent_disk_bytes", f'kind="{kind}"', node)

    def left():
        files = [path for store in _stores(daemons) for path in glob.glob(f"{store}*")]
        return files or [(node, kind, size) for node in daemons.agents
                         for kind in ("code", "images", "volumes") if (size := counted(node, kind))]

    await_none(left, "data that is left on nodes")


def no_chunk_is_left_on_schedulers(daemons):
    cluster = daemons.cluster

    def left():
        counted = [(name, gauge, size) for name in daemons.schedulers
                   for gauge in ("skep_chunks_bytes", "skep_chunks_reserved_bytes")
                   if (size := cluster.metric(gauge, name))]
        return counted or [path for name in daemons.schedulers
                           for path in files_below(f"{cluster.data}/{name}/data/chunks")]

    await_none(left, "chunks that are left")


CHECKS = [everything_can_be_deleted, no_image_is_left, no_mount_is_left, no_data_is_left_on_nodes,
          no_chunk_is_left_on_schedulers]
