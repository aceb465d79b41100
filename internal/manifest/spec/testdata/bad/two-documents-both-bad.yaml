apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: two
  os: {distribution: debian, release: "12"}
---
apiVersion: provisionr/v1
kind: Pool
metadata:
  name: other
spec:
  size: three
  os: {distribution: debian, release: "12"}
