apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  firewall:
    rules:
      - {name: a, ports: [80], from: [any]}
      - {name: b, ports: ["0"], from: [any]}
      - {name: c, ports: ["70000"], from: [any]}
      - {name: d, ports: ["90-80"], from: [any]}
      - {name: e, ports: ["7447"], from: [any]}
      - {name: f, ports: ["1-65535"], from: [any]}
      - {name: g, ports: [http], from: [any]}
      - {name: h, ports: ["80"]}
      - {name: a, ports: ["80"], from: [any]}
      - {name: i, protocol: sctp, ports: ["80"], from: [any]}
      - {name: ssh, ports: ["22"], from: [any]}
