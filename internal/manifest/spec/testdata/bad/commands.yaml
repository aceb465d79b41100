apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  files: [{path: /srv/app/conf, content: ""}]
  services: [{name: db}, {name: app}, {name: idle, state: stopped}, {name: timer-dump}]
  commands:
    - {name: unguarded, run: a}
    - {name: both, run: a, creates: /a, test: b}
    - {name: filled, run: a, creates: /srv/app, runOn: [/srv/app/cnf]}
    - {name: late, run: a, test: b, after: [db, idle, both]}
    - {name: cycle, run: a, test: b, after: [app], before: [db.service]}
    - {name: early, run: "a\0", test: b}
  timers:
    - {name: dump, schedule: "0 0 31 4 *", run: a}
    - {name: boot, schedule: "@reboot", run: a}
