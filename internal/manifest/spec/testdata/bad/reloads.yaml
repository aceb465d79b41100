apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  os: {distribution: debian, release: "12"}
  files: [{path: /etc/app.conf, content: ""}]
  certificates: [{path: /etc/tls}]
  services:
    - {name: good, reloadOn: [/etc/tls, /etc/app.conf], restartOn: [/etc/tls/ca.pem]}
    - {name: typos, reloadOn: [/etc/app.cnf, /etc/tls/crt.pem]}
    - {name: worker@, reloadOn: [/etc/app.conf], override: "[Service]\n"}
    - name: leaks
      render: true
      override: |
        {{ if true }}[Service]{{ end }}
        Environment=TOKEN={{ secret "token" }}
      initialize: {command: [init, '{{ secret "token" }}'], creates: /srv/data}
