apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  checks:
    - {name: up, command: [true-ish], tcp: 80}
    - {name: up, tcp: 80, expect: hello}
    - {name: Nothing}
    - {name: shell, command: ["echo srvr | nc localhost 2181"]}
    - {name: web, http: "localhost:8080"}
    - {name: host, http: "http://:80"}
    - {name: db, dns: db.example.org, expect: db1}
    - {name: long, tcp: 80, timeout: 5m, retries: 9}
    - {name: some, tcp: 80, on: most}
    - {name: typo, comand: [uptime]}
