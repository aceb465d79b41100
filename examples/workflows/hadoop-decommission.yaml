# Decommissions a worker of examples/hadoop.yaml, which runs this for every worker that is removed or replaced. If a step fails, the
# worker returns to service. The worker is identified by address, because its replacement may already have its name.
#
# No step takes a turn. The master must keep serving, and the worker, which is draining, stops its daemons only once they have no work.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: hadoop-decommission
spec:
  description: Move the blocks and containers off a Hadoop worker that is draining, and stop its daemons
  parameters:
    - {name: machine, type: machine, description: The worker}
    - {name: master, type: machine, default: hadoop-master-1, description: The machine of the NameNode and the ResourceManager}
  steps:
    # Once a daemon has stopped, nothing may start it again.
    - name: address
      machines:
        names: ["{{ .Params.machine }}"]
        nonDisruptive: true
        steps:
          - script: |
              mkdir -p /run/systemd/system/hadoop-.service.d
              printf '[Unit]\nRefuseManualStart=yes\n[Service]\nRestart=no\n' >/run/systemd/system/hadoop-.service.d/decommission.conf
              systemctl daemon-reload
          - run: [echo, "{{ .Machine.Address }}"]
        undo:
          - script: rm -f /run/systemd/system/hadoop-.service.d/decommission.conf && systemctl daemon-reload
    - name: move
      machines:
        names: ["{{ .Params.master }}"]
        nonDisruptive: true
        steps:
          # With too few DataNodes left, the NameNode would wait forever.
          - script: |
              exec 9>/run/hadoop-exclude.lock && flock 9
              copies=$(curl -fsS -H 'Accept: application/json' 'localhost:9870/conf?name=dfs.replication' | jq -r .property.value)
              others=$(curl -fsS 'localhost:9870/jmx?qry=Hadoop:service=NameNode,name=NameNodeInfo' | jq --arg at "$OUTPUT_address:" \
                '[.beans[0].LiveNodes | fromjson[] | select(.adminState == "In Service" and (.xferaddr | startswith($at) | not))] | length')
              if [ "${others:?the NameNode does not answer}" -lt "${copies:?the NameNode does not answer}" ]; then
                echo "refused: $others DataNodes would remain, but the replication factor is $copies; add a worker first"
                exit 1
              fi
              echo "$OUTPUT_address" >>/var/lib/hadoop/exclude
              hadoop-java org.apache.hadoop.hdfs.tools.DFSAdmin -refreshNodes
              hadoop-java org.apache.hadoop.yarn.client.cli.RMAdminCLI -refreshNodes -g 3600 -server
            timeout: 1h
          - wait:
              check:
                name: blocks-moved
                expect: "true"
                command:
                  - sh
                  - -c
                  - >-
                    curl -fsS 'localhost:9870/jmx?qry=Hadoop:service=NameNode,name=NameNodeInfo' | jq --arg at "$0:"
                    '[.beans[0] | .LiveNodes, .DeadNodes | fromjson[] | select(.xferaddr | startswith($at))] as $this
                    | .beans[0].Safemode == "" and ($this | length > 0 and all(.adminState == "Decommissioned"))'
                  - '{{ output "address" }}'
            timeout: 20h
        undo: &readmit
          - script: |
              exec 9>/run/hadoop-exclude.lock && flock 9
              grep -qxF "$OUTPUT_address" /var/lib/hadoop/exclude || exit 0
              sed -i "/^$OUTPUT_address\$/d" /var/lib/hadoop/exclude
              hadoop-java org.apache.hadoop.hdfs.tools.DFSAdmin -refreshNodes
              hadoop-java org.apache.hadoop.yarn.client.cli.RMAdminCLI -refreshNodes -g 3600 -server
            timeout: 1h
    # The ResourceManager shuts the NodeManager down when its applications have finished, or after an hour.
    - name: stop
      machines:
        names: ["{{ .Params.machine }}"]
        nonDisruptive: true
        steps:
          - wait:
              check: {name: containers-finished, command: [sh, -c, "! systemctl is-active hadoop-nodemanager"]}
            timeout: 70m
          - run: [systemctl, stop, hadoop-datanode]
    # If the address were readmitted sooner, the NameNode would count the worker's replicas again and delete others as surplus.
    - name: expire
      machines:
        names: ["{{ .Params.master }}"]
        nonDisruptive: true
        steps:
          - wait:
              check:
                name: datanode-dead
                expect: "true"
                command:
                  - sh
                  - -c
                  - >-
                    curl -fsS 'localhost:9870/jmx?qry=Hadoop:service=NameNode,name=NameNodeInfo' | jq --arg at "$0:"
                    '.beans[0].LiveNodes | fromjson | all(.xferaddr | startswith($at) | not)'
                  - '{{ output "address" }}'
            timeout: 1h
    # A later machine may get the same address.
    - name: readmit
      machines:
        names: ["{{ .Params.master }}"]
        nonDisruptive: true
        steps: *readmit
