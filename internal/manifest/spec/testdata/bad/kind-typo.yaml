apiVersion: provisionr/v1
kind: Pol
metadata: {name: web}
