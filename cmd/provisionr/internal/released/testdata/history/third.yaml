apiVersion: provisionr/v1
kind: User
metadata: {name: bob}
spec:
  role: viewer
  grants: [{pool: db, role: operator}]
  oidc: {emails: [bob@example.org]}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 3
  provider: stage
  network: lan
  zone: lab
  os: {distribution: debian, release: "12"}
  hardware: {disks: [{sizeGib: 10, keep: true}]}
  files: [{path: /etc/db.conf, content: first}]
  services: [{name: db}]
  safety: {maxUnavailable: 1, keepAtLeast: 1}
  checks:
    - {name: primary, command: [/usr/bin/is-primary], on: one}
    - {name: port, tcp: 5432}
  rollout: {last: [/usr/bin/is-primary]}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: halted}
spec:
  size: 2
  provider: stage
  network: lan
  os: {distribution: debian, release: "12"}
  files: [{path: /etc/app.conf, content: first}]
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: undone}
spec:
  size: 2
  provider: stage
  network: lan
  os: {distribution: debian, release: "12"}
  files: [{path: /etc/app.conf, content: first}]
  rollout: {onFailure: undo}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: canary}
spec:
  size: 2
  provider: stage
  network: lan
  os: {distribution: debian, release: "12"}
  files: [{path: /etc/motd, content: first}]
  rollout: {pause: true}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: runners}
spec:
  provider: stage
  network: lan
  os: {distribution: debian, release: "12"}
  ttl: 87600h
  machineTtl: 87600h
  jobs: {busy: [pgrep, job]}
  scaling:
    max: 3
    schedule: [{size: 1, during: {from: "00:00", to: "12:00"}}, {size: 1, during: {from: "12:00", to: "00:00"}}]
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: brief}
spec:
  size: 1
  provider: stage
  network: lan
  os: {distribution: debian, release: "12"}
  ttl: 15s
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: visit}
spec:
  parameters: [{name: pool, type: pool}]
  steps:
    - {name: ask, approve: {message: "Visit {{ .Params.pool }}?"}}
    - name: visit
      machines:
        pool: "{{ .Params.pool }}"
        waves: ["1"]
        steps: [{wait: {ready: 1s}}]
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: greet}
spec:
  triggers: [{event: RolloutUndone}]
  steps: [{name: greet, tell: "A change was rolled back."}]
