# Wraps a rollout of examples/hadoop.yaml in an HDFS rolling upgrade. A run that is rejected leaves the upgrade open, and a new run
# continues it.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: hadoop-upgrade
spec:
  description: Upgrade Hadoop with a rollback image, and ask before the point of no return
  parameters:
    - {name: master, type: pool, default: hadoop-master, description: The NameNode's pool}
    - {name: workers, type: pool, default: hadoop-worker, description: The DataNodes' pool}
  steps:
    - name: healthy
      wait: {pool: "{{ .Params.workers }}", ready: 0s}
      timeout: 10m
    # A NameNode without a standby saves its rollback image only in safe mode, which it then leaves by itself.
    - name: prepare
      machines:
        pool: "{{ .Params.master }}"
        nonDisruptive: true
        steps:
          - script: |
              admin() { hadoop-java org.apache.hadoop.hdfs.tools.DFSAdmin "$@"; }
              if ! admin -rollingUpgrade query | grep 'Proceed with rolling upgrade'; then
                admin -safemode enter
                admin -rollingUpgrade prepare | grep 'Proceed with rolling upgrade' || { admin -safemode leave; exit 1; }
              fi
              echo 'UPGRADE=-rollingUpgrade started' >/var/lib/hadoop/upgrade.env
            timeout: 1h
    - name: roll
      approve:
        message: >-
          The rollback image is saved. Run `provisionr rollout pause {{ .Params.workers }}` and apply the manifest with the new
          version. When the master is ready, run `provisionr rollout resume {{ .Params.workers }}` and approve.
    - name: master-upgraded
      wait: {pool: "{{ .Params.master }}", ready: 0s}
    - name: workers-upgraded
      wait: {pool: "{{ .Params.workers }}", ready: 0s}
    - name: point-of-no-return
      timeout: 720h
      approve:
        message: All machines are ready. Finalizing deletes the rollback image, and there is no way back after that. Finalize?
        expires: 720h
    - name: finalize
      machines:
        pool: "{{ .Params.master }}"
        nonDisruptive: true
        steps:
          - run: [hadoop-java, org.apache.hadoop.hdfs.tools.DFSAdmin, -rollingUpgrade, finalize]
          - run: [rm, -f, /var/lib/hadoop/upgrade.env]
