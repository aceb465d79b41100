# Collects diagnostics from every machine of a pool at once. `provisionr workflow files RUN` saves them.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: support-bundle
spec:
  description: Collect logs, units and addresses of every machine
  parameters:
    - {name: pool, type: pool}
  steps:
    - name: collect
      machines:
        pool: "{{ .Params.pool }}"
        nonDisruptive: true
        maxFailed: 10000
        steps:
          - script: |
              umask 077
              dir=$(mktemp -d)
              trap 'rm -rf "$dir"' EXIT
              journalctl --no-pager -n 2000 > "$dir/journal" 2>&1 || true
              systemctl --no-pager --failed > "$dir/failed-units" 2>&1 || true
              ip address > "$dir/addresses" 2>&1 || true
              df -h > "$dir/disks" 2>&1 || true
              provisionr-agent status > "$dir/agent" 2>&1 || true
              tar -C "$dir" -czf /run/support-bundle.tar.gz .
            collect: [/run/support-bundle.tar.gz]
