# Restarts a service on the machines of a pool, one after the other.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: rolling-restart
spec:
  description: Restart a service on one machine after the other, each proven before the next
  parameters:
    - {name: pool, type: pool, description: The pool whose machines restart it}
    - {name: service, description: "The systemd unit, for example nginx"}
  steps:
    - name: restart
      machines:
        pool: "{{ .Params.pool }}"
        waves: ["1"]
        steps:
          - run: [systemctl, restart, "{{ .Params.service }}"]
