apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  aws: {region: eu-central-1}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: vpc}
spec: {provider: p, managed: true, cidr: 10.0.0.0/16}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  image: {name: debian-12-*}
  placement: {zones: [us-east-1a], publicNetwork: ext}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  image: {family: debian-12}
