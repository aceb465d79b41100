apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  hardware: {types: [m7i.large, "m7i.xlarge, m7i.2xlarge"], architecture: x86_64}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 1
  provider: p
  os: {distribution: debian, release: "12"}
  hardware: {types: [m7i.large, m7i.large]}
