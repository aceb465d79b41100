# What the operator applies when a step first names it.
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  os: {distribution: debian, release: "12"}
  size: 2
  provider: east
  hardware: {disks: [{sizeGib: 10, keep: true}]}
  filesystems: [{path: /data, disk: 1, label: data}]
  packages: [{name: jq}]
  files: [{path: /etc/app.conf, content: one}]
  services: [{name: app, restartOn: [/etc/app.conf]}]
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  os: {distribution: debian, release: "12"}
  size: 2
  provider: west
  packages: [{name: nginx}]
  files: [{path: /etc/app.conf, content: one}]
  services: [{name: app, restartOn: [/etc/app.conf]}]
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: drain}
spec:
  triggers: [{event: MachineDraining, pool: db}]
  steps: [{name: rest, wait: {for: 20s}}]
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: at-once}
spec:
  parameters: [{name: pool, type: pool}, {name: mark}]
  steps:
    - {name: work, machines: {pool: "{{ .Params.pool }}", nonDisruptive: true, steps: [{run: [mark, "{{ .Params.mark }}"]}]}}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: in-waves}
spec:
  parameters: [{name: pool, type: pool}, {name: mark}]
  steps:
    - {name: work, machines: {pool: "{{ .Params.pool }}", waves: ["1"], steps: [{run: [mark, "{{ .Params.mark }}"]}]}}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: reboot}
spec:
  parameters: [{name: pool, type: pool}, {name: mark}]
  steps:
    - {name: work, machines: {pool: "{{ .Params.pool }}", waves: ["1"], steps: [{run: [mark, "{{ .Params.mark }}"]}, {action: reboot}]}}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: replace}
spec:
  parameters: [{name: pool, type: pool}, {name: mark}]
  steps:
    - {name: work, machines: {pool: "{{ .Params.pool }}", waves: ["1"], steps: [{run: [mark, "{{ .Params.mark }}"]}, {action: replace}]}}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: approved}
spec:
  parameters: [{name: pool, type: pool}, {name: mark}]
  steps:
    - {name: ask, approve: {message: Go on}}
    - {name: work, machines: {pool: "{{ .Params.pool }}", steps: [{run: [mark, "{{ .Params.mark }}"]}]}}
