apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
  uid: abc
  generation: 3
  created: 2026-01-01T00:00:00Z
spec:
  size: 2
  os: {distribution: debian, release: "12"}
status:
  ready: 2
