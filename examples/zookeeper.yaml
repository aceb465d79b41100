# An Apache ZooKeeper ensemble of three Debian 12 machines.
#
#   provisionr apply -f examples/zookeeper.yaml --ssh-key ~/.ssh/id_ed25519.pub
#
# --ssh-key gives the key to every admin below that has none, so that the manifest holds no person's key.
apiVersion: provisionr/v1
kind: Pool
metadata:
  name: zk
  labels: {service: zookeeper}
spec:
  size: 3
  os: {distribution: debian, release: "12"}

  packages:
    - name: zookeeperd # starts itself with a placeholder for its id: the agent holds it back until the files are there
    - name: netcat-openbsd
    - name: dnsutils

  variables:
    clientPort: "2181"

  files:
    # Debian keeps ZooKeeper's configuration in conf_example; /etc/zookeeper/conf points to it (update-alternatives).
    - path: /etc/zookeeper/conf_example/zoo.cfg
      template: |
        tickTime=2000
        initLimit=10
        syncLimit=5
        dataDir=/var/lib/zookeeper
        clientPort={{ .Vars.clientPort }}
        autopurge.snapRetainCount=5
        autopurge.purgeInterval=24
        admin.enableServer=false
        4lw.commands.whitelist=ruok,srvr,stat,mntr
        # A machine's own name may resolve to a loopback address; the firewall says who may connect.
        quorumListenOnAllIPs=true
        {{- range .Pool.Members }}
        server.{{ .Index }}={{ .FQDN }}:2888:3888
        {{- end }}
    # /var/lib/zookeeper/myid is a link to this file.
    - path: /etc/zookeeper/conf_example/myid
      template: |
        {{ .Machine.Index }}

  services:
    - name: zookeeper
      state: running
      enabled: true
      restartOn:
        - /etc/zookeeper/conf_example/zoo.cfg
        - /etc/zookeeper/conf_example/myid

  users:
    - name: admin
      admin: true

  ntp:
    maxOffset: 100ms

  firewall:
    rules:
      - {name: clients, ports: ["2181"], from: [network]}
      - {name: ensemble, ports: ["2888", "3888"], from: [self]}
    sshFrom: [network]

  aliases: [zookeeper]

  # What healthy means: every server serves, and exactly one leads. It is asked before and after each machine that a change interrupts.
  checks:
    - name: serves
      command: [sh, -c, "echo srvr | nc -w 2 localhost 2181 | grep Mode:"]
      retries: 10
    - name: leader
      command: [sh, -c, "echo srvr | nc -w 2 localhost 2181 | grep Mode:"]
      expect: leader
      on: one

  # The leader goes last, so that there is one election and no more. Members come and go one at a time, as those who vote must. One that
  # goes gives up the lead: the others do not follow a leader that their files do not list.
  rollout:
    last: [sh, -c, "echo srvr | nc -w 2 localhost 2181 | grep -q 'Mode: leader'"]
    membersAtOnce: 1
    beforeLeaving:
      - sh
      - -c
      - |
        mode() { echo srvr | nc -w 2 localhost 2181 | grep "Mode: $1"; }
        mode leader || exit 0
        systemctl restart zookeeper
        until mode follower; do sleep 1; done
    leaveWithin: 60s
