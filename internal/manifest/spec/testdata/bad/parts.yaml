apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  os: {distribution: debian, release: "12"}
  files:
    - {path: /etc/a, line: a, match: "(", marker: m, mode: "0600"}
    - {path: /etc/a, block: b, mode: "0640"}
    - {path: /etc/a, block: c, ifMissing: true}
    - {path: /etc/a, content: d}
    - {path: /etc/b, line: '{{ secret "key" }}', render: true}
    - {path: /etc/c, content: e, ifMissing: true, insertBefore: x}
  services:
    - {name: app, restartOn: [/etc/c]}
