apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  aws:
    region: eu-central-1
    ec2: {url: ec2.example.com}
    ssm: {url: "https://user:very-secret@ssm.example.com"}
    sts: {url: "https://sts.example.com/?x=1"}
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: q}
spec:
  openstack: {identity: {url: "https://:5000/v3"}}
