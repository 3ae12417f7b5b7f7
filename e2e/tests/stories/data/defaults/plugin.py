"""A volume plugin that keeps each volume in a directory. Arguments: SOCKET SCOPE VOLUMES"""

import json
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer

SOCKET, SCOPE, VOLUMES = Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3])


def describe(path: Path) -> dict[str, str]:
    return {"Name": path.name, "Mountpoint": str(path)}


def answer(call: str, path: Path) -> dict[str, object]:
    if call == "Activate":
        return {"Implements": ["VolumeDriver"]}
    if call == "Capabilities":
        return {"Capabilities": {"Scope": SCOPE}}
    if call == "List":
        return {"Volumes": [describe(volume) for volume in VOLUMES.iterdir()]}
    if call == "Create":
        path.mkdir(exist_ok=True)
    if not path.exists():
        return {"Err": "no such volume"}
    return {"Volume": describe(path), "Mountpoint": str(path)}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = json.loads(body or "null") or {}
        result = answer(self.path.split(".")[-1], VOLUMES / request.get("Name", ""))

        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps(result).encode())


for folder in [SOCKET.parent, VOLUMES]:
    folder.mkdir(parents=True, exist_ok=True)
ThreadingUnixStreamServer(str(SOCKET), Handler).serve_forever()
