apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  qemu: {}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: vms}
spec: {provider: p}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: more}
spec: {provider: p, managed: true, cidr: "fd00::/64", id: vpc-1, subnets: [a]}
