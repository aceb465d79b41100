apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  os: {distribution: debian, release: "12"}
  vars: {a: b}
  runcmd: [date]
  packages:
    - {name: nginx, state: present}
  files:
    - {src: nginx.conf, dest: /etc/nginx/nginx.conf, notify: restart nginx}
    - {path: /etc/a, content: x, validate: [nginx, -t]}
  users:
    - {name: ann, ssh_authorized_keys: []}
  services:
    - {name: nginx, state: started, depends_on: [db]}
  commands:
    - createdb shop
    - {name: make, shell: make, chdir: /src, become_user: ann, creates: /src/a.out}
