apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  ntp:
    servers: [10.0.0.256, "time server", ntp.example.org]
    maxOffset: 5
