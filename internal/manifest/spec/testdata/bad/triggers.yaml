apiVersion: provisionr/v1
kind: Workflow
metadata: {name: retire}
spec:
  steps: [{name: announce, tell: "a machine leaves"}]
  triggers:
    - {event: MachineDrainig}
    - {event: Midnight}
