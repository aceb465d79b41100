apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  oss: {distribution: debian, release: "12"}
