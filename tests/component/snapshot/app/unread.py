"""Holds files without a name, of which it has read nothing."""

import os

files = [os.memfd_create("unread"), os.open("/proc/meminfo", os.O_RDONLY)]
os.pwrite(files[0], b"content", 0)


def answer(_: object) -> list[object]:
    return [(os.lseek(fd, 0, os.SEEK_CUR), os.pread(fd, 8, 0).decode()) for fd in files]
