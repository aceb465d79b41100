apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2.5
  os: {distribution: debian, release: "12"}
