apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 99999999999
  os: {distribution: debian, release: "12"}
