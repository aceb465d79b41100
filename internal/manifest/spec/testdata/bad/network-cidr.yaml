apiVersion: provisionr/v1
kind: Network
metadata: {name: a}
spec: {managed: true, provider: p}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: b}
spec: {id: vpc-1}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: c}
spec: {provider: p, gateway: 10.0.0.1, subnets: [x, x]}
