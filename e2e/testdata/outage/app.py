#!/usr/bin/python3
# Each process has its own answer, so that clients notice a restart. An answer takes a moment, so that a client needs no pause.
import http.server, socket, time, uuid

answer = f"{socket.gethostname()} {uuid.uuid4()}".encode()

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(0.05)
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(answer)

http.server.ThreadingHTTPServer(("", 8080), Handler).serve_forever()
