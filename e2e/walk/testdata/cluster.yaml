{apiVersion: provisionr/v1, kind: Provider, metadata: {name: east}, spec: {sim: {owner: s1}}}
---
{apiVersion: provisionr/v1, kind: Provider, metadata: {name: west}, spec: {sim: {owner: s1}}}
---
{apiVersion: provisionr/v1, kind: Provider, metadata: {name: north}, spec: {sim: {owner: s1}}}
---
{apiVersion: provisionr/v1, kind: Network, metadata: {name: east}, spec: {provider: east, cidr: 127.94.0.0/24, managed: true}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: west}
spec: {provider: west, cidr: 127.95.0.0/24, managed: true, routedTo: [east]}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: north}
spec: {provider: north, cidr: 127.96.0.0/24, managed: true, routedTo: [east, west]}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: inner}
spec: {provider: east, cidr: 127.97.0.0/24, managed: true, routedTo: [east, west, north]}
---
{apiVersion: provisionr/v1, kind: Zone, metadata: {name: other}, spec: {domain: other.internal}}
---
{apiVersion: provisionr/v1, kind: Vpn, metadata: {name: office}, spec: {cidr: 10.200.0.0/24}}
---
{apiVersion: provisionr/v1, kind: User, metadata: {name: operator}, spec: {role: admin}}
