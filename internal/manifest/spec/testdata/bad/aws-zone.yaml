apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  aws: {region: eu-central-1a}
