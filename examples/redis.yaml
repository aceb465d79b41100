# Redis with Sentinel: a primary and two replicas that fail over by themselves. Clients ask any machine's port 26379 for the primary.
# There is no password, so only pools with the role redis-client may connect.
#
#   provisionr apply -f examples/redis.yaml
apiVersion: provisionr/v1
kind: Pool
metadata: {name: redis}
spec:
  size: 3
  roles: [redis-client]
  os: {distribution: debian, release: "12"}
  safety:
    protect: true # lift this before you delete or shrink the pool
    keepAtLeast: 3 # fewer Sentinels cannot agree on a failover when a machine is lost
  packages: [redis-server, redis-sentinel]
  variables: {memoryMib: "256"}

  # Both programs rewrite their file at a failover, so these are only how a new machine begins.
  files:
    - path: /etc/redis/redis.conf
      ifMissing: true
      template: |
        protected-mode no
        dir /var/lib/redis
        appendonly yes
        replica-announce-ip {{ .Machine.FQDN }}
        {{- if ne .Machine.Index 1 }}
        replicaof redis-1.{{ .Pool.Domain }} 6379
        {{- end }}
    - path: /etc/redis/sentinel.conf
      ifMissing: true
      template: |
        protected-mode no
        dir /var/lib/redis
        sentinel myid {{ printf "%040d" .Machine.Index }}
        sentinel resolve-hostnames yes
        sentinel announce-hostnames yes
        sentinel announce-ip {{ .Machine.FQDN }}
        sentinel monitor main redis-1.{{ .Pool.Domain }} 6379 2
        sentinel down-after-milliseconds main 3000
  services: [redis-server, redis-sentinel]
  commands:
    - name: memory
      after: [redis-server]
      render: true
      test: redis-cli config get maxmemory | grep -qx {{ mul .Vars.memoryMib 1048576 }}
      run: redis-cli -e config set maxmemory {{ .Vars.memoryMib }}mb && redis-cli -e config rewrite

  firewall:
    rules: [{name: redis, ports: ["6379", "26379"], from: ["role:redis-client"]}]
  checks:
    - {name: primary, on: one, command: [sh, -c, "redis-cli role | grep -x master"]}
    - {name: quorum, gateOnly: true, command: [redis-cli, -p, "26379", sentinel, ckquorum, main], expect: OK, retries: 30}
