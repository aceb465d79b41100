apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  aws:
    region: eu-central-1
    ec2: {url: "https://ec2.example.com", ca: not a certificate}
    ssm:
      url: https://ssm.example.com
      ca: |
        -----BEGIN PRIVATE KEY-----
        c2VjcmV0
        -----END PRIVATE KEY-----
    sts:
      url: https://sts.example.com
      ca: |
        -----BEGIN CERTIFICATE-----
        c2VjcmV0
        -----END CERTIFICATE-----
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: q}
spec:
  gce: {project: my-project, region: europe-west3, compute: {url: "http://127.0.0.1:8080", ca: x}}
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: r}
spec:
  openstack:
    identity:
      ca: |
        -----BEGIN PUBLIC KEY-----
        c2VjcmV0
        -----END PUBLIC KEY-----
