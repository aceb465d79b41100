apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  aws: {region: Frankfurt}
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: q}
spec:
  aws: {region: frankfurt}
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: r}
spec:
  aws: {profile: " x"}
