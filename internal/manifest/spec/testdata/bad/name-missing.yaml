apiVersion: provisionr/v1
kind: Pool
metadata:
  labels: {a: b}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
