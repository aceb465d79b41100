# The pool of the recorded machine. Each file levelN.yaml adds to the spec, for the releases of feature level N and above.
apiVersion: provisionr/v1
kind: Pool
metadata: {name: full}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  timezone: Europe/Berlin
  locale: C.UTF-8
  ssh: {settings: {MaxAuthTries: "3"}}
  packages: [{name: tree, hold: true}, {name: telnet, absent: true}]
  variables: {greeting: "a \"bell\"\a and a tab\t"}
  groups: [{name: crew, gid: 4321}]
  users:
    - {name: ops, admin: true}
    - name: ada
      groups: [crew]
      sudo: [/usr/bin/id]
      sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ0pZYmTbCSgtq6VGvFgYX5Ovv1dH4NfmtmxvHCaW6nX ada@example"]
  downloads:
    - {path: /opt/hello, urls: ["$DOWNLOADS/hello"], sha256: $HELLO}
    - {path: /opt/app, urls: ["$DOWNLOADS/app.zip"], sha256: $APP, extract: true}
  files:
    - {path: /etc/full, directory: true, mode: "0750"}
    - {path: /etc/full/content, content: "as desired\n", owner: ada, group: crew}
    - {path: /etc/full/template, template: "{{ .Machine.FQDN }} {{ quote .Vars.greeting }}\n"}
    - {path: /etc/full/link, link: content}
    - {path: /etc/full/secret, secret: token}
    - {path: /etc/full/none, absent: true}
    - {path: /etc/issue, content: "This replaces a file of a package.\n"}
  services:
    - name: full
      restartOn: [/etc/full/content, /etc/full/template, /etc/full/secret]
      content: "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
