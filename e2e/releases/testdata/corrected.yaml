# Objects that behave differently after an upgrade from 0.3.0, and one pool that does not.
apiVersion: provisionr/v1
kind: Provider
metadata: {name: east}
spec: {sim: {owner: s1, latency: 1ms, boot: 1ms, consistency: 1ms}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: east}
spec: {provider: east, cidr: 127.94.2.0/24, managed: true}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  timers: [{name: sync, schedule: "* * * * *", run: sleep 170}]
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: kept}
spec:
  size: 2
  provider: east
  network: east
  os: {distribution: debian, release: "12"}
  hardware: {disks: [{sizeGib: 10, keep: true}, {sizeGib: 20, keep: true}]}
  filesystems: [{path: /a, disk: 1}, {path: /b, disk: 2}]
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: unaffected}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  safety: {repairDisabled: true}
  packages: [{name: nginx}]
  services: [{name: nginx}]
  timers: [{name: sync, schedule: "@daily", run: sleep 170, timeout: 1h}]
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: nightly}
spec:
  steps:
    - {name: previews, machines: {labels: {env: preview}, steps: [{script: id}]}}
    - {name: rest, machines: {pool: app, steps: [{script: id}]}}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: release}
spec:
  steps:
    - {name: ask, approve: {message: "Release?"}}
    - {name: soak, wait: {for: 1h}}
    - {name: ready, wait: {pool: app, ready: 1s}}
---
apiVersion: provisionr/v1
kind: User
metadata: {name: ann}
spec: {role: viewer}
---
apiVersion: provisionr/v1
kind: User
metadata: {name: leaver}
spec: {role: operator}
