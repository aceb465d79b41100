# Rotates a password or key without a moment in which a client is refused. Store the new value first, under a name that no pool uses
# yet: `provisionr secret set NAME`. Each of the three programs gets it as $SECRET. If the run fails or is rejected before its last
# step, the old value stays valid. Machines created later are not covered: give them the new value in their pool's manifest.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: renew-secret
spec:
  description: Rotate a secret, keeping the old value valid until every client has the new one
  parameters:
    - {name: secret, description: The secret that holds the new value}
    - {name: servers, type: pool, description: The pool that checks the secret}
    - {name: clients, type: pool, description: The pool that presents it}
    - {name: accept, description: The program that makes a server accept the new value as well}
    - {name: use, description: The program that switches a client to the new value}
    - {name: revoke, description: The program that makes a server accept only the new value}
  steps:
    - name: accept
      machines:
        pool: "{{ .Params.servers }}"
        waves: ["1", "25%"]
        steps:
          - run: ["{{ .Params.accept }}"]
            secrets: {SECRET: "{{ .Params.secret }}"}
    - name: use
      machines:
        pool: "{{ .Params.clients }}"
        waves: ["1", "25%"]
        steps:
          - run: ["{{ .Params.use }}"]
            secrets: {SECRET: "{{ .Params.secret }}"}
    - name: confirm
      approve:
        message: "Pool {{ .Params.clients }} now uses {{ .Params.secret }}. Revoke the old value?"
    - name: revoke
      machines:
        pool: "{{ .Params.servers }}"
        waves: ["1", "25%"]
        steps:
          - run: ["{{ .Params.revoke }}"]
            secrets: {SECRET: "{{ .Params.secret }}"}
