apiVersion: provisionr/v1
kind: Zone
metadata: {name: default}
spec:
  domain: provisionr.internal
  records:
    - {name: "@", addresses: [10.0.0.5]}
    - {name: Www, addresses: [10.0.0.6]}
    - {name: nothing}
    - {name: alias, cname: gw, text: [beside]}
    - {name: dots, cname: a..b}
    - {name: whole, cname: gw.provisionr.internal}
    - {name: me, cname: me}
    - {name: one, cname: two}
    - {name: two, cname: one.provisionr.internal.}
    - {name: mon.role, addresses: [10.0.0.7]}
    - {name: mapped, addresses: ["::ffff:10.0.0.7"]}
    - {name: _ldap._tcp, services: [{port: 389, target: -gw}, {port: 0, target: gw}, {port: 70000, target: ""}]}
    - {name: certs, caa: ["issue ca.example.net", '0 issue "ca.example.net', "256 issue x"]}
    - {name: txt, text: ["", twice, twice]}
    - {name: gw, addresses: [10.0.0.1]}
    - {name: gw, text: [again]}
