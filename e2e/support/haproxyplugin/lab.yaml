apiVersion: provisionr/v1
kind: Provider
metadata: {name: lab}
spec:
  plugin: {name: haproxy, settings: {socket: /tmp/lab/haproxy.sock, data: /tmp/lab/data/s1}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: lab}
spec: {provider: lab, cidr: 10.215.0.0/24, managed: true}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 3
  provider: lab
  network: lab
  os: {distribution: debian, release: "12"}
  loadBalancers: [{name: web, port: 8080, drainTimeout: 5m}]
  # Without a pause between waves, only the handling of the load balancer keeps requests from failing.
  rollout: {healthyFor: 0s}
  files:
    - path: /srv/web.py
      content: |
        # Edition 1. It drops its requests when it is stopped.
        import http.server, socket, time, uuid

        answer = f"{socket.gethostname()} {uuid.uuid4()}\n".encode()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                if self.path == "/slow":
                    time.sleep(5)
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                self.send_response_only(200)
                self.send_header("Content-Length", len(answer))
                self.end_headers()
                self.wfile.write(answer)

            do_POST = do_GET

        class Server(http.server.ThreadingHTTPServer):
            request_queue_size = 128

        Server(("", 8080), Handler).serve_forever()
  services:
    - name: web
      content: |
        [Service]
        ExecStart=/usr/bin/python3 /srv/web.py
        [Install]
        WantedBy=multi-user.target
      restartOn: [/srv/web.py]
  checks:
    - {name: web, http: "http://localhost:8080/"}
  firewall:
    rules:
      - {name: http, ports: ["8080"], from: [any]}
