apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files:
    - {path: /etc/app.conf, content: a}
  services:
    - name: nginx
      restartOn: [/etc/app.cnf, /etc/elsewhere/unrelated, /etc/app.conf, /etc/app.conf]
    - name: nginx.service
    - name: "ng inx"
    - name: redis
      state: started
    - name: provisionr-agent
    - name: cron
      enabled: "yes"
