apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  firewall:
    rules:
      - {name: a, ports: ["80"], from: ["machine:db-2", "machine:db-1"]}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 1
  os: {distribution: debian, release: "12\n"}
  roles: [data, data, "Bad Role"]
  ntp: {pools: ["10.0.0.1", "a..b", 2.debian.pool.ntp.org]}
