apiVersion: provisionr/v1
kind: Pool
metadata:
  name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
spec:
  size: 2
  os: {distribution: debian, release: "12"}
