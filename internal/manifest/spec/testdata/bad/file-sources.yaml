apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files:
    - path: /etc/a
    - path: /etc/b
      content: x
      template: y
    - path: /etc/c
      absent: true
      content: z
    - path: /etc/d
      absent: true
      mode: "0600"
