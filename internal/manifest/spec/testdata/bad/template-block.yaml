apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  variables:
    port: "80"
  files:
    - path: /etc/app.conf
      template: |
        port {{ .Vars.port }}
        name {{ .Machine.Nam }}
    - path: /etc/other.conf
      template: |
        a
        {{ if .Machine }}
    - path: /etc/third.conf
      template: "x {{ .Vars.prot }}"
    - path: /etc/fourth.conf
      template: "{{ index .Pool.Members 5 }}"
    - path: /etc/fifth.conf
      template: "{{ range 1000000000000 }}{{ end }}"
