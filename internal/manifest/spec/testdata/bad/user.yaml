apiVersion: provisionr/v1
kind: User
metadata: {name: ann}
spec: {role: amdin}
---
apiVersion: provisionr/v1
kind: User
metadata: {name: bob}
spec: {disabled: true}
