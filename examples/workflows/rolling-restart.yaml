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
          # systemctl expands patterns itself, and succeeds if one matches nothing.
          - script: |
              case $PARAM_service in
                "" | -* | *[!A-Za-z0-9:_.@\\-]*) echo "the parameter service must be the name of one unit" >&2; exit 1 ;;
              esac
          - run: [systemctl, restart, --, "{{ .Params.service }}"]
