apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files:
    - {path: /etc/hosts, content: a}
    - {path: /etc/hostname, content: a}
    - {path: /etc/resolv.conf, content: a}
    - {path: /etc/passwd, content: a}
    - {path: /etc/provisionr/bootstrap.json, content: a}
    - {path: /var/lib/provisionr-agent/x, absent: true}
    - {path: /proc/sys/kernel/hostname, content: a}
