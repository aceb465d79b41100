apiVersion: provisionr/v1
kind: Pool
metadata: {name: a}
spec:
  os: {distribution: debian, release: "12"}
  backups:
    paths: [/var, /srv/*, data, /srv/a, /srv/a/b]
    repository: s3:host/bucket
    schedule: "0 3 * * 1-5"
    stop: [db]
    keep: {}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: b}
spec:
  os: {distribution: debian, release: "12"}
  backups:
    dump: pg_dumpall
    repository: rest:https://me:word@host/
    appendOnly: true
    keep: {daily: 1}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: c}
spec:
  os: {distribution: rocky, release: "9"}
  backups:
    dump: a
    load: b
    startFrom: self
    repository: https://host/bucket
