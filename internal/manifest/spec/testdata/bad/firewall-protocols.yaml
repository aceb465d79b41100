apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  ssh: {port: 7446}
  firewall:
    rules:
      - {name: typo, protocol: vrp, from: [self]}
      - {name: all, protocol: all, from: [self]}
      - {name: bare, from: [self]}
      - {name: ported, protocol: 112, ports: ["80"], from: [self]}
      - {name: numbered, protocol: 6, ports: ["7447"], from: [self]}
      - {name: whole, ports: ["1-65535"], from: [self]}
    egress:
      - {name: zero, protocol: 0, to: [self]}
      - {name: bare, protocol: 17, to: [self]}
