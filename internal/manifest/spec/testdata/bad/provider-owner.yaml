apiVersion: provisionr/v1
kind: Provider
metadata: {name: p}
spec:
  qemu: {owner: My Server, accelerator: hvf}
