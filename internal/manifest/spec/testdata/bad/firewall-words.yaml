apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  firewall:
    rules:
      - {name: a, ports: ["80"], from: ["role:", "role:Data", "machine:web", "machine:web-3", "machine:web-2", vpn, "rol:x"]}
      - {name: confirm, ports: ["7446"], from: [any]}
      - {name: range, ports: ["7440-7446"], from: [any], drop: true}
      - {name: both, ports: ["7000-8000"], from: [any]}
      - {name: udp, protocol: udp, ports: ["7446"], from: [any]}
    sshFrom: ["machine:web-0", vpnn]
    egress:
      - {name: out, ports: ["443", "70000"], to: [any, "0.0.0.0/0", vpn]}
      - {name: out, ports: ["80"], to: [nowhere]}
      - {name: more, protocol: icmp, ports: [], to: []}
    disabled: true
