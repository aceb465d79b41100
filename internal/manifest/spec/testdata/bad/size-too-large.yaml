apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 10001
  os: {distribution: debian, release: "12"}
