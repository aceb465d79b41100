apiVersion: provisionr/v1
kind: Secret
metadata: {name: db-password}
spec: {value: hunter2}
