apiVersion: provisionr/v1
kind: Token
metadata: {name: web}
