apiVersion: provisionr/v1
kind: Zone
metadata: {name: a}
spec:
  domain: a.internal
  dnssec: online
  transfer: {keys: [{name: ns2, secret: ns2}]}
---
apiVersion: provisionr/v1
kind: Zone
metadata: {name: b}
spec:
  domain: b.internal
  dnssec: signed
  transfer:
    keys:
      - {name: ns2, secret: Ns_2}
      - {name: ns2, secret: other}
      - {name: Ns3., secret: other}
      - {name: ns..4, secret: other}
      - {name: ns5, algorithm: hmac-md5, secret: other}
      - {name: ns6}
    secondaries:
      - {address: ns.example.org}
      - {address: 192.0.2.1, key: ns22}
      - {address: 192.0.2.1}
      - {address: "192.0.2.1:0"}
      - {address: "0.0.0.0"}
      - {address: "fe80::1%eth0"}
---
apiVersion: provisionr/v1
kind: Zone
metadata: {name: c}
spec: {domain: c.internal, transfer: {secondaries: [{address: 192.0.2.1}]}}
