apiVersion: provisionr/v1
kind: Network
metadata: {name: lab}
spec:
  cidr: 10.89.0.0/24
  blockUnrouted: true
