apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  aws: {region: eu-central-1, accessKeyId: AKIAEXAMPLE, secretAccessKey: very-secret}
