//go:build machine

package servers

// upgradedPool is the format of the pool in the upgrade tests. It has most kinds of resources, a packaged service, and a service that runs
// from an archive. Each reload of a service and each run of the command touches a file that [footprint] lists, so the tests notice
// unwanted ones. The arguments are the gateway, the SHA-256 sums of the apt key, a program and an archive, the size, and Debian's mirror.
const upgradedPool = `
apiVersion: provisionr/v1
kind: Vpn
metadata: {name: mesh}
spec: {cidr: 10.98.0.0/24}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: full}
spec:
  size: %[5]d
  mode: enforce
  os: {distribution: debian, release: "12"}
  roles: [worker]
  verify: {profiles: [hadoop]}
  repositories:
    - {name: further, uris: [%[6]q], suites: [bookworm], components: [contrib],
       signedByUrl: "http://%[1]s:8099/archive.gpg", signedBySha256: %[2]s}
  packages: [{name: nginx-light}, {name: tree, hold: true}, {name: telnet, absent: true}]
  downloads:
    - {path: /usr/local/bin/hello, urls: ["http://%[1]s:8099/none", "http://%[1]s:8099/hello"], sha256: %[3]s}
    - {path: /opt/app, urls: ["http://%[1]s:8099/app.tar.gz"], sha256: %[4]s, extract: true, strip: 1}
  groups: [{name: crew, gid: 4321}]
  users:
    - {name: ops, admin: true}
    - {name: ada, groups: [crew], sudo: [/usr/bin/id], sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ0pZYmTbCSgtq6VGvFgYX5Ovv1dH4NfmtmxvHCaW6nX ada@example"]}
    - {name: www-data, groups: [crew]}
  certificates: [{path: /etc/reloaded/tls}]
  commands: [{name: once, run: "echo >>/var/log/once-run", creates: /var/log/once-run, runOn: [/etc/reloaded/conf]}]
  timers: [{name: yearly, schedule: "0 3 1 7 *", run: "true"}]
  files:
    - {path: /etc/reloaded/conf/main, content: "main\n"}
    - {path: /etc/reloaded/conf/link, link: main}
    - {path: /etc/reloaded/conf/none, absent: true}
    - {path: /etc/reloaded/state, content: "new\n", ifMissing: true}
    - {path: /etc/bash.bashrc, line: STAGE=lab}
    - {path: /etc/full, directory: true, mode: "0750"}
    - {path: /etc/full/content, content: "as desired\n"}
    - {path: /etc/full/template, template: "{{ .Machine.FQDN }} of {{ len .Pool.Members }}\n"}
    - {path: /etc/full/link, link: content}
    - {path: /etc/full/secret, secret: token}
    - {path: /etc/full/none, absent: true}
  ssh: {settings: {MaxAuthTries: "3"}}
  sysctl: {net.core.somaxconn: "2048"}
  timezone: Europe/Berlin
  locale: C.UTF-8
  # This pool tests every field, so it has both kinds of time source. Only the server answers.
  ntp: {servers: ["%[1]s"], pools: [pool.invalid]}
  networking:
    addresses: [192.0.2.7/32]
    routes: [{to: 198.51.100.0/24, via: "%[1]s"}]
  vpn: {name: mesh}
  checks: [{name: web, tcp: 80}]
  services:
    - name: reloaded
      reloadOn: [/etc/reloaded/conf, /etc/reloaded/tls]
      validate: test -s /etc/reloaded/conf/main
      content: "[Service]\nExecStart=/bin/sleep infinity\nExecReload=/bin/touch /var/log/once-reloaded\n"
    - {name: nginx}
    - {name: unpacked, restartOn: [/opt/app], content: "[Service]\nWorkingDirectory=/opt/app\nExecStart=/bin/sleep infinity\n"}
    - {name: full, restartOn: [/etc/full/content], content: "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"}
    - {name: full-off, state: stopped, masked: true}
    - {name: work@1}
    - {name: work@, content: "[Service]\nExecStart=/bin/sleep 1000%%i\n[Install]\nWantedBy=multi-user.target\n"}
    - {name: full-talk, content: "[Unit]\nRequires=full-later.service\n[Service]\nExecStart=/bin/sleep infinity\n"}
    - {name: full-talk.socket, content: "[Socket]\nListenStream=/run/full-talk\n[Install]\nWantedBy=sockets.target\n"}
    - {name: full-later, content: "[Service]\nExecStart=/bin/sleep infinity\n"}
    - {name: once, content: "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo >>/var/log/once'\n[Install]\nWantedBy=multi-user.target\n"}
  firewall:
    rules:
      - {name: web, ports: ["8080"], from: ["role:worker"]}
      - {name: never, ports: ["9999"], from: [any], drop: true}
      - {name: inside, ports: ["8081"], from: [vpn]}
    egress:
      - {name: web, ports: ["80", "443", "8080", "8099"], to: [any]}
`
