apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec: &s
  size: 1
  os: *s
