apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  gce: {project: My Project, region: europe-west3-a}
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: q}
spec:
  gce: {region: europe, unauthenticated: true}
