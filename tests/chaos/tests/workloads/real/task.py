"""The program of every real task: `task.py server|job START_SECONDS`. The variable QUALITY says how it behaves.

It records its start in the ledger. For as long as it lives, it locks that record and keeps its modification time current.
So the record shows when it ended, even after SIGKILL.
"""

import fcntl
import json
import os
import signal
import sys
import time
from pathlib import Path
from socketserver import StreamRequestHandler, TCPServer
from threading import Thread


def record_start():
    started = time.time()
    path = Path(os.environ["STORY_DIRECTORY"], "ledger", f"{started:.6f}-{os.getpid()}")
    volume = Path("data").resolve().name if Path("data").exists() else None
    descriptor = os.open(path.with_name(f".{path.name}"), os.O_WRONLY | os.O_CREAT)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    record = {"started": started, "pid": os.getpid(), "volume": volume, "variables": dict(os.environ)}
    os.write(descriptor, json.dumps(record).encode())
    path.with_name(f".{path.name}").rename(path)
    Thread(target=keep_touching, args=[descriptor], daemon=True).start()


def keep_touching(descriptor):
    while True:
        time.sleep(0.1)
        os.utime(descriptor)


class Handler(StreamRequestHandler):
    timeout = 5

    def handle(self):
        # A TCP check sends nothing, and may reset the connection.
        try:
            while self.rfile.readline().strip():
                pass
            self.wfile.write(f"HTTP/1.0 200 OK\r\n\r\n{os.environ['PROGRAM']}".encode())
        except OSError:
            pass


class Server(TCPServer):
    """After SIGTERM, it answers the connections that are waiting, and then stops."""

    allow_reuse_address = True
    request_queue_size = 128
    timeout = 0.1
    is_stopping = False

    def stop(self, *_):
        self.is_stopping = True

    def handle_timeout(self):
        if self.is_stopping:
            sys.exit()


def serve():
    server = Server(("", int(os.environ["PORT"])), Handler)
    signal.signal(signal.SIGTERM, server.stop)
    Path("serving").touch()
    while True:
        server.handle_request()


mode, start_seconds = sys.argv[1:]
quality = os.environ["QUALITY"]
record_start()
if mode == "job" or quality in ("Crashes", "HookFails"):
    time.sleep(1)
    sys.exit(0 if quality == "Good" else 3)
elif quality == "NeverReady":
    signal.pause()
else:
    # It must listen by the end of that time.
    time.sleep(int(start_seconds) / 2)
    serve()
