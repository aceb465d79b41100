apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  static: {}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: dc}
spec: {provider: p, cidr: 10.0.0.0/16, managed: true}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  placement: {publicAddress: true}
