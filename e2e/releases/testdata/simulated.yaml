apiVersion: provisionr/v1
kind: Provider
metadata: {name: local}
spec: {sim: {owner: s1, latency: 1ms, boot: 1ms, consistency: 1ms}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: local}
spec: {provider: local, cidr: 127.94.1.0/24, managed: true}
