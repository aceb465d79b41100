apiVersion: provisionr/v1
metadata: {name: web}
