apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  spot: {maxPrice: $0.05}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 1
  provider: p
  os: {distribution: debian, release: "12"}
  spot: {maxPrice: "0.00"}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: ci}
spec:
  size: 1
  provider: p
  os: {distribution: debian, release: "12"}
  spot: {returnAfter: 1h}
