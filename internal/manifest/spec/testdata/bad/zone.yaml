apiVersion: provisionr/v1
kind: Zone
metadata: {name: default}
spec:
  domain: Example.org.
  ttl: 100000
  records:
    - {name: db, addresses: [10.0.0.5]}
    - {name: db, addresses: [10.0.0.6, nowhere]}
    - {name: cache}
---
apiVersion: provisionr/v1
kind: Zone
metadata: {name: b}
spec: {domain: home.local}
---
apiVersion: provisionr/v1
kind: Zone
metadata: {name: c}
spec: {domain: 88.10.in-addr.arpa}
