apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  hardware: {disks: [{sizeGib: 1}, {sizeGib: 1}]}
  provider: vms
  downloads:
    - {path: /opt/tool, urls: [https://a.example/x], sha256: "0000000000000000000000000000000000000000000000000000000000000000"}
    - {path: /etc/motd, urls: [https://a.example/x], sha256: "0000000000000000000000000000000000000000000000000000000000000000"}
  files:
    - {path: /etc/motd, content: x}
    - {path: /opt/tool/conf, content: x}
    - {path: /srv/link, link: /srv/x}
    - {path: /srv/link/below, content: x}
    - {path: /srv/dir, directory: true}
    - {path: /srv/dir/below, content: x}
    - {path: /data, directory: true}
    - {path: /swapfile, content: x}
    - {path: /etc/fstab, content: x}
    - {path: /etc/timezone, content: x}
    - {path: /etc/systemd/system/app.service, content: x}
    - {path: /etc/systemd/system/cron.service.d/x.conf, content: x}
    - {path: /etc/ssh/sshd_config.d/10-provisionr.conf, content: x}
    - {path: /logs, content: x}
  swap: {sizeMib: 512}
  timezone: Etc/UTC
  filesystems:
    - {path: /data, disk: 1}
    - {path: /logs, disk: 2}
  services:
    - {name: app, content: "[Service]\nExecStart=/bin/true\n"}
    - {name: cron, override: "[Service]\nNice=5\n"}
