apiVersion: provisionr/v1
kind: ZoneKey
metadata: {name: provisionr.internal/1}
