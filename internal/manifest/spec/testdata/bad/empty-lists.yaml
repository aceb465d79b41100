apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  firewall:
    sshFrom: []
    egress:
      # - {name: out, ports: ["443"], to: [any]}
  rollout:
    windows: []
  files:
    - {path: /etc/app, directory: true}
    - {path: /etc/current, link: /opt/app}
  services:
    - {name: app, restartOn: [/etc/app, /etc/current]}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  rollout:
    windows: [{days: [], from: "22:00", to: "23:00"}]
