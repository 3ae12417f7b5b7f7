"""Stands in for a volume plugin, an OIDC provider and a webhook, as far as a swarm needs them to store their settings."""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ADDRESS = ("127.0.0.1", 9100)
URL = f"http://{ADDRESS[0]}:{ADDRESS[1]}"

ANSWERS: dict[str, object] = {
    "/Plugin.Activate": {"Implements": ["VolumeDriver"]},
    "/VolumeDriver.Capabilities": {"Capabilities": {"Scope": "global"}},
    "/.well-known/openid-configuration": {
        "issuer": URL,
        "authorization_endpoint": f"{URL}/login",
        "token_endpoint": f"{URL}/token",
        "jwks_uri": f"{URL}/keys",
        "response_types_supported": ["code"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["RS256"],
    },
    "/keys": {
        "keys": [{"kty": "RSA", "use": "sig", "alg": "RS256", "kid": "1", "e": "AQAB", "n": "w" * 342}]
    },
}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        answer = ANSWERS.get(self.path, {})
        if self.path == "/VolumeDriver.Get":
            has_volume = json.loads(request)["Name"] == "shelved"
            answer = {"Volume": {"Name": "shelved"}} if has_volume else {"Err": "no such volume"}

        body = json.dumps(answer).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


ThreadingHTTPServer(ADDRESS, Handler).serve_forever()
