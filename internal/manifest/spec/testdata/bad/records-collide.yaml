apiVersion: provisionr/v1
kind: Zone
metadata: {name: default}
spec:
  domain: provisionr.internal
  records:
    - {name: web, addresses: [10.0.0.5]}
    - {name: web-2, addresses: [10.0.0.5]}
    - {name: web-3, addresses: [10.0.0.5]}
    - {name: db, addresses: [10.0.0.6]}
    - {name: _http._tcp.web, text: [taken]}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  aliases: [www]
  records:
    - {name: "@", text: [mine]}
    - {name: www, cname: web}
    - {name: db, cname: web}
    - {name: cache, cname: web}
    - {name: cache, cname: www}
  endpoints:
    - {service: http, port: 80}
    - {service: http, protocol: tcp, port: 8080}
    - {service: Bad_Name, port: 80}
    - {service: gossip, protocol: sctp, port: 80}
    - {service: nowhere}
---
apiVersion: provisionr/v1
kind: Zone
metadata: {name: long}
spec:
  domain: bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb.internal
  records:
    - {name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.zzzzzzzz, cname: web.}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: far}
spec:
  size: 1
  zone: long
  os: {distribution: debian, release: "12"}
  records:
    - {name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.aaaaaaaa, cname: far}
