apiVersion: provisionr/v1
kind: Workflow
metadata: {name: recover}
spec:
  steps:
    - name: restore
      machines:
        pool: db
        steps:
          - backup: {action: save, snapshot: latest}
          - backup: {action: stop, pool: db}
          - backup: {action: restore, snapshot: "{{ .Params.id }}"}
          - {backup: {action: prune}, run: [sync]}
