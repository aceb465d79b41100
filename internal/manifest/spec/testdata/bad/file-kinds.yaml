apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files:
    - {path: /a, secret: Db_Password}
    - {path: /b, secret: db, content: x}
    - {path: /c, link: /x, mode: "0644"}
    - {path: /d, link: "/x\n"}
    - {path: /e, directory: true, link: /x}
    - path: /f
      template: |
        a
        {{ secret .Vars.name }}
    - path: /g
      template: |
        {{ secret "Bad Name" }}
