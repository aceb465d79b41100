apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files:
    - {path: etc/motd, content: a}
    - {path: /etc/../etc/x, content: a}
    - {path: /etc//y, content: a}
    - {path: /etc/dir/, content: a}
    - {path: /etc/app, content: a}
    - {path: /etc/app/conf, content: a}
    - {path: /etc/app, content: b}
