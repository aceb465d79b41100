apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  safety:
    silentAfter: 2 minutes
    bootDeadline: "1s"
    convergeDeadline: 48h
