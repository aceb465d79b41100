apiVersion: provisionr/v1
kind: Deployment
metadata: {name: web}
