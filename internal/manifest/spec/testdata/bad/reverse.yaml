apiVersion: provisionr/v1
kind: Network
metadata: {name: a}
spec: {cidr: 10.9.0.0/24, provider: local, managed: true, reverse: classless}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: b}
spec: {cidr: "fd00:9::/64", provider: amazon, reverse: classless}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: c}
spec: {cidr: 10.10.0.0/26, provider: local, managed: true, reverse: clasless}
