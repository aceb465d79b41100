apiVersion: provisionr/v1
kind: Workflow
metadata: {name: rotate}
spec:
  parameters:
    - {name: password, type: secret, default: "Tr0ub4dor&3"}
    - {name: force, type: boolean, default: maybe}
    - {name: dry, type: boolean, default: false, choices: ["false"]}
  steps:
    - name: set
      machines:
        pool: db
        steps:
          - run: [set-password, "{{ .Params.password }}"]
          - {run: [set-password], secrets: {PGPASSWORD: "{{ .Params.password }}"}}
  triggers:
    - {schedule: "0 0 30 2 *", parameters: {force: sometimes}}
