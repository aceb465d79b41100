apiVersion: provisionr/v1
kind: Pool
metadata:
  name: Web_Frontend
spec:
  size: 2
  os: {distribution: debian, release: "12"}
