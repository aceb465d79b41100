apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  image: {url: "https://example.com/debian.qcow2"}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 1
  provider: p
  os: {distribution: debian, release: "12"}
  image: {url: debian.qcow2, sha256: ABC}
