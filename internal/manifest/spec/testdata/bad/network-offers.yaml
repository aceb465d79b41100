apiVersion: provisionr/v1
kind: Network
metadata: {name: n}
spec:
  cidr: 10.1.0.0/16
  packageMirrors: {"ftp://a": "http://b", "http://c": "d"}
  proxyEnvironment: true
  noProxy: [localhost, localhost, "a b"]
