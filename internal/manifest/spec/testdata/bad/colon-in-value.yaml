apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web: blue
