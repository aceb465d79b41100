apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  sim: {owner: s1, latency: 2h, boot: -1s, faultRate: 1.5, reclaimPerHour: -3}
