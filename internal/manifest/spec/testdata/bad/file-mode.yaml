apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files:
    - {path: /etc/a, content: a, mode: 0644}
    - {path: /etc/b, content: a, mode: "0999"}
    - {path: /etc/c, content: a, mode: rw-r--r--}
    - {path: /etc/d, content: a, owner: Root}
