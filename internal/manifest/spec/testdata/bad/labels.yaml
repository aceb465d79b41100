apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
  labels:
    "bad key": x
    ok: "sp ace"
    n: 1
spec:
  size: 2
  os: {distribution: debian, release: "12"}
