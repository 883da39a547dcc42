"""post.py PATH: a hook that posts to the server on $PORT, where an image would use curl."""

import os
import socket
import sys

with socket.create_connection(("127.0.0.1", int(os.environ["PORT"]))) as server:
    server.sendall(f"POST {sys.argv[1]} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".encode())
    status = server.makefile("rb").read().partition(b"\r\n")[0]
sys.exit(0 if b" 200 " in status else status.decode())
