# One pool for every provider. Tests change only provider and network.
apiVersion: provisionr/v1
kind: Pool
metadata: {name: everywhere}
spec:
  size: 1
  provider: PROVIDER
  network: NETWORK
  os: {distribution: debian, release: "12"}
  hardware: {cpus: 1, memoryMib: 768}
  packages: [tree]
  users:
    - {name: ops, admin: true}
  files:
    - {path: /etc/everywhere, template: "{{ .Machine.FQDN }}\n"}
  firewall:
    rules:
      - {name: peers, ports: ["8080"], from: [self]}
      - {name: web, ports: ["443"], from: [any]}
