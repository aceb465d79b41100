# PostgreSQL 15 from Debian: a primary and a streaming standby that answers reads. See docs/recipes.md.
#
#   openssl rand -hex 24 | provisionr secret set postgres-replication -
#   provisionr apply -f examples/postgresql.yaml
apiVersion: provisionr/v1
kind: Pool
metadata: {name: postgres}
spec:
  size: 1
  aliases: [postgres-primary]
  os: {distribution: debian, release: "12"}
  hardware: {memoryMib: 2048, disks: [{sizeGib: 50, keep: true}]}
  filesystems: [{path: /srv/postgres, disk: 1}]
  skipInContainers: true # the local provider ignores the disk
  packages: [{name: postgresql-15}]

  variables:
    primary: postgres-1
    sharedBuffers: 256MB

  files:
    - {path: /srv/postgres, directory: true, owner: postgres, group: postgres}
    - {path: /etc/postgres/password, secret: postgres-replication, owner: postgres}
    - path: /etc/postgres/pgpass
      owner: postgres
      template: |
        *:*:*:replicator:{{ secret "postgres-replication" }}
    - path: /etc/postgres/postgresql.conf
      template: |
        data_directory = '/srv/postgres/data'
        listen_addresses = '*'
        shared_buffers = {{ .Vars.sharedBuffers }}
        wal_keep_size = 2GB
        primary_conninfo = 'host={{ .Vars.primary }}.{{ .Pool.Domain }} user=replicator passfile=/etc/postgres/pgpass application_name={{ .Machine.Name }}'
    - {path: /etc/postgres/pg_ident.conf, content: ""}
    - path: /etc/postgres/pg_hba.conf
      content: |
        local all         all            peer
        host  all         all        all scram-sha-256
        host  replication replicator all scram-sha-256
    - path: /etc/postgres/replicator.sql
      content: |
        SELECT NOT pg_is_in_recovery() AS writable \gset
        \if :writable
          SET log_min_error_statement = panic; -- keeps the password out of the journal
          SELECT 'CREATE ROLE replicator LOGIN REPLICATION' WHERE to_regrole('replicator') IS NULL \gexec
          \set password `cat /etc/postgres/password`
          ALTER ROLE replicator PASSWORD :'password';
        \endif

  services:
    - {name: postgresql, state: stopped, masked: true} # Debian's sample cluster
    - name: postgres
      # Once for the pool: a primary that has lost its data stays down instead of serving an empty database.
      initialize:
        command: [/usr/lib/postgresql/15/bin/initdb, --data-checksums, --locale=C.UTF-8, /srv/postgres/data]
        creates: /srv/postgres/data
        user: postgres
      restartOn: [/etc/postgres]
      content: |
        [Service]
        Type=notify
        User=postgres
        ExecStart=/usr/lib/postgresql/15/bin/postgres -D /etc/postgres
        ExecStartPost=psql -q -v ON_ERROR_STOP=1 -f /etc/postgres/replicator.sql
        KillMode=mixed
        KillSignal=SIGINT
        TimeoutSec=1h

  firewall:
    sshFrom: [network]
    rules: [{name: clients, ports: ["5432"], from: [network]}]

  checks:
    - name: primary-or-streaming
      command: [runuser, -u, postgres, --, psql, -Atc, "SELECT 'up to date' WHERE NOT pg_is_in_recovery() OR 'streaming' IN (SELECT status FROM pg_stat_wal_receiver)"]
      expect: up to date
      retries: 10
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: postgres-standby}
spec:
  extends: postgres
  size: 1
  files:
    - path: /usr/local/bin/postgres-clone
      mode: "0755"
      template: |
        #!/bin/sh -e
        PGPASSFILE=/etc/postgres/pgpass pg_basebackup -w -h {{ .Vars.primary }}.{{ .Pool.Domain }} -U replicator -c fast -D /srv/postgres/data
        touch /srv/postgres/data/standby.signal
  services:
    - name: postgres
      waitFor: [{pool: postgres, port: 5432}]
      initialize: {command: [/usr/local/bin/postgres-clone], creates: /srv/postgres/data, user: postgres, oncePer: machine, timeout: 25m}
      restartOn: [/etc/postgres]
      content: |
        [Service]
        Type=notify
        User=postgres
        ExecStart=/usr/lib/postgresql/15/bin/postgres -D /etc/postgres
        ExecStartPost=psql -q -v ON_ERROR_STOP=1 -f /etc/postgres/replicator.sql
        KillMode=mixed
        KillSignal=SIGINT
        TimeoutSec=1h
