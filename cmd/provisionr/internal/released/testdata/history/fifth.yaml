apiVersion: provisionr/v1
kind: User
metadata: {name: team}
spec:
  grants:
    - pool: store
      role: operator
      owner: true
      secrets: ["store-*"]
      providers: [stage]
      networks: [lan]
      names: ["store-*"]
      demandUrls: ["https://ci.example.org/*"]
      maxMachines: 5
---
apiVersion: provisionr/v1
kind: User
metadata: {name: leaver}
spec: {role: admin}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: store}
spec:
  size: 1
  provider: stage
  network: lan
  os: {distribution: debian, release: "12"}
  safety: {protect: true, whenStopped: start}
  backups: {paths: [/srv/store], drill: {onlineSetup: true}}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: retired}
spec:
  size: 1
  provider: stage
  network: lan
  os: {distribution: debian, release: "12"}
  hardware: {disks: [{sizeGib: 10, keep: true}]}
  backups: {paths: [/srv/retired]}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: release}
spec:
  scope: {pools: [store], secrets: [store-key]}
  steps:
    - {name: first, approve: {message: "Begin?"}}
    - {name: second, approve: {message: "Finish?"}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: apart}
spec: {cidr: 10.76.0.0/24, managed: true, provider: stage}
