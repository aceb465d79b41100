apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  aws: {region: eu-central-1}
  tags: {cost-center: "4711", Name: web, "aws:x": y}
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: q}
spec:
  local: {}
  tags: {cost-center: "4711"}
