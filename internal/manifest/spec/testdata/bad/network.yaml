apiVersion: provisionr/v1
kind: Network
metadata: {name: a}
spec:
  cidr: 10.88.0.1/24
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: b}
spec:
  cidr: 10.88.0.0/24
  gateway: 10.99.0.1
  dnsServers: [somewhere]
  ntpServers: ["-"]
  httpProxy: 10.88.0.1:3142
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: c}
spec:
  cidr: ten
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: d}
spec:
  cidr: 10.1.0.0/31
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: e}
spec:
  cidr: 10.2.0.0/24
  gateway: 10.2.0.255
