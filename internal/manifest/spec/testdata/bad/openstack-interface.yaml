apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  openstack: {cloud: mycloud, interface: private, region: "a\nb"}
