apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  aws: {region: eu-central-1, roleArn: "arn:aws:iam::1234:role/x"}
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: q}
spec:
  aws: {region: eu-central-1, roleArn: provisionr}
