"""Searches of what daemons keep on disk, while they add and remove files."""

import os
import stat

ZEROS = bytes(64 << 10)


def files_below(folder):
    """The paths of all regular files."""
    for at, _, names in os.walk(folder):
        for path in (os.path.join(at, name) for name in names):
            try:
                if stat.S_ISREG(os.lstat(path).st_mode):
                    yield path
            except FileNotFoundError:
                pass


def written(path):
    """A file's content without its blocks of zeros, which most of a scheduler's files consist of. Empty when the file is gone."""
    try:
        with open(path, "rb") as f:
            return b"".join(block for block in iter(lambda: f.read(len(ZEROS)), b"") if block != ZEROS)
    except (FileNotFoundError, ProcessLookupError):  # The second is for files in /proc.
        return b""


def files_holding(folder, *texts):
    """The paths of the files that contain any of the texts."""
    return [path for path in files_below(folder) if (data := written(path)) and any(text.encode() in data for text in texts)]


def vault_of(data):
    """Where the agent of a data directory keeps code and images: its encrypted filesystem, or that directory."""
    st = os.stat(data)
    mount = f"/run/skep-vault/{st.st_dev:x}-{st.st_ino:x}"
    return f"{mount}/data" if os.path.ismount(mount) else data
