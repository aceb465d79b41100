apiVersion: provisionr/v1
kind: Provider
metadata: {name: west}
spec: {sim: {owner: s1, seed: 8, latency: 1ms, boot: 10ms, consistency: 1ms, launchesPerSecond: 100}, callsPerSecond: 100}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: west}
spec: {cidr: 10.79.0.0/24, managed: true, provider: west, ntpServers: [10.79.0.1], routedTo: [lan]}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 1
  provider: west
  network: west
  os: {distribution: debian, release: "12"}
  hardware: {disks: [{sizeGib: 10, keep: true}]}
  variables: {ports: [80, 443]}
  files:
    - {path: /etc/app/ports, template: "{{ range .Vars.ports }}{{ . }} {{ end }}"}
    - {path: /etc/app/password, secret: app-password}
    - {path: /etc/app/logo, data: AAEC/w==}
    - {path: /etc/app.state, content: new, ifMissing: true}
    - {path: /etc/environment, absent: true, match: ^STAGE=}
  certificates: [{path: /etc/tls}]
  services: [{name: app, reloadOn: [/etc/app, /etc/tls]}]
  commands: [{name: index, run: make-index, creates: /srv/index, runOn: [/etc/app/ports], before: [app]}]
  timers: [{name: dump, schedule: "30 2 * * mon-fri", run: dump}]
  ssh: {port: 2222}
  endpoints: [{service: https, port: 443}]
  packageLock: auto
  backups: {paths: [/srv/index], repository: /srv/backups, secret: db-password, keep: {last: 3}}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: moved}
spec:
  size: 1
  provider: stage
  perProvider: {stage: {network: lan}, west: {network: west}}
  os: {distribution: debian, release: "12"}
  hardware: {disks: [{sizeGib: 5, keep: true}]}
  filesystems: [{path: /srv/data, disk: 1}]
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: spread}
spec:
  size: 2
  providers: [stage, west]
  perProvider: {stage: {network: lan}, west: {network: west}}
  os: {distribution: debian, release: "12"}
  packages: [{name: tree}]
  bake: true
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: nightly}
spec:
  triggers: [{schedule: "0 3 * * *"}]
  steps: [{name: dump, machines: {pool: app, steps: [{run: [dump]}]}}]
