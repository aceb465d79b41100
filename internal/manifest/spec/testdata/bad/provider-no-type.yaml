apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  callsPerSecond: 5
