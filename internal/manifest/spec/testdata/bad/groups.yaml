apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  groups:
    - {name: kafka, gid: 1200}
    - {name: kafka}
    - {name: other, gid: 1200}
    - {name: old, absent: true}
    - {name: older, absent: true, gid: 7}
    - {name: root, absent: true}
    - {name: Big, gid: 1}
    - {name: zero, gid: 0}
    - {name: huge, gid: 70000}
  users:
    - {name: a, group: old, groups: [older], uid: 1500}
    - {name: b, uid: 1500, home: /home/../etc}
    - {name: c, home: /etc, admin: true, sudo: [/bin/true]}
    - {name: d, sudo: [systemctl restart x, "/bin/a", "/bin/a"], home: relative}
    - {name: root, uid: 5}
    - {name: e, group: "a b"}
