apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  aliases: [db]
---
apiVersion: provisionr/v1
kind: Pool
metadata:
  name: db
spec:
  size: 2
  os: {distribution: debian, release: "12"}
---
apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web-2
spec:
  size: 2
  os: {distribution: debian, release: "12"}
