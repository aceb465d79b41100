apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  szie: 2
  os: {distribution: debian, release: "12"}
  min_size: 1
  pakages: []
