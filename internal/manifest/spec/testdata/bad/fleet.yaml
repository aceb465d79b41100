apiVersion: provisionr/v1
kind: Pool
metadata: {name: a}
spec:
  os: {distribution: debian, release: "12"}
  ttl: 0s
  machineTtl: 5s
  jobs: {done: ["test -e /run/done"]}
  scaling: {min: 1}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: b}
spec:
  os: {distribution: debian, release: "12"}
  scaling:
    min: 5
    max: 3
    schedule: [{size: 4, during: {from: "08:00", to: "18:00", timezone: Berlin}}, {size: 1}]
    demand: {url: "https://ann:hunter2@ci.example.com/", field: ".items[0]", user: ann}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: c}
spec:
  os: {distribution: debian, release: "12"}
  scaling: {max: 3, demand: {command: [queue], field: n}}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: d}
spec:
  os: {distribution: debian, release: "12"}
  scaling: {max: 3, demand: {}}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: e}
spec:
  os: {distribution: debian, release: "12"}
  scaling: {max: 3}
