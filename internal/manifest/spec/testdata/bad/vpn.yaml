apiVersion: provisionr/v1
kind: Vpn
metadata: {name: a}
spec: {cidr: 10.90.0.1/16}
---
apiVersion: provisionr/v1
kind: Vpn
metadata: {name: b}
spec: {cidr: 10.91.0.0/31, mtu: 100, meshLimit: 5000, port: 70000}
---
apiVersion: provisionr/v1
kind: Vpn
metadata: {name: c}
spec: {cidr: 10.92.0.0/16, routes: [10.92.4.0/24, 10.0.0.0/8, x]}
---
apiVersion: provisionr/v1
kind: Vpn
metadata: {name: d}
spec: {cidr: 10.92.8.0/24}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: n}
spec: {cidr: 10.93.0.0/16}
---
apiVersion: provisionr/v1
kind: Vpn
metadata: {name: e}
spec: {cidr: 10.93.1.0/24}
---
apiVersion: provisionr/v1
kind: VpnPeer
metadata: {name: laptop}
spec: {vpn: c, publicKey: "not a key", privateKey: "x"}
---
apiVersion: provisionr/v1
kind: VpnPeer
metadata: {name: phone}
spec: {vpn: c, publicKey: "xTIBA5rboUvnH4htodjb6e697QjLERt1NAB4mZqp8Dg=", routes: [10.92.1.0/24]}
---
apiVersion: provisionr/v1
kind: VpnPeer
metadata: {name: tablet}
spec: {vpn: c, publicKey: "xTIBA5rboUvnH4htodjb6e697QjLERt1NAB4mZqp8Dg="}
---
apiVersion: provisionr/v1
kind: VpnPeer
metadata: {name: watch}
spec: {publicKey: "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}
