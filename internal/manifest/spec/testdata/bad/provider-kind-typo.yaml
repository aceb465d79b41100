apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  amazon: {region: eu-central-1}
