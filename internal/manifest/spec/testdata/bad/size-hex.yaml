apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 0x10
  os: {distribution: debian, release: "12"}
