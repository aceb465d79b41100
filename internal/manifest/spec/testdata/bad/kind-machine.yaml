apiVersion: provisionr/v1
kind: Machine
metadata: {name: web}
