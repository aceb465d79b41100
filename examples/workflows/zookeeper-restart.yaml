# Restarts a ZooKeeper ensemble without an outage. The servers must allow the commands srvr and mntr, as in
# examples/zookeeper.yaml.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: zookeeper-restart
spec:
  description: Restart a ZooKeeper ensemble, followers first and the leader last, while it serves
  parameters:
    - {name: pool, type: pool, default: zk}
  steps:
    - name: whole
      wait: &whole
        pool: "{{ .Params.pool }}"
        check:
          name: all-followers-synced
          # Passes only on the leader, and only while all followers are in sync.
          command: [sh, -c, "printf mntr | nc -w 2 localhost 2181 | awk '/^zk_synced_followers\\t/{s=$2} /^zk_quorum_size\\t/{q=$2} END{exit !(q && s == q-1)}'"]
          on: any
      timeout: 2m
    - name: restart
      machines:
        pool: "{{ .Params.pool }}"
        waves: ["1"]
        last: [sh, -c, "printf srvr | nc -w 2 localhost 2181 | grep -q 'Mode: leader'"]
        steps:
          - run: [systemctl, restart, zookeeper]
          - wait: *whole
            timeout: 5m
