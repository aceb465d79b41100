apiVersion: provisionr/v1
kind: Provider
metadata: {name: amazon}
spec: {aws: {region: eu-central-1}}
---
apiVersion: provisionr/v1
kind: Provider
metadata: {name: vms}
spec: {qemu: {}}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: both}
spec:
  os: {distribution: debian, release: "12"}
  provider: amazon
  providers: [amazon, Vms]
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: alone}
spec:
  os: {distribution: debian, release: "12"}
  providerPolicy: fallback
  perProvider:
    unused:
      type: [m7i.large]
      image: {url: /srv/a.qcow2}
      spot: {maxPrice: $1}
    other: m7i.large
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: unsupported}
spec:
  os: {distribution: debian, release: "12"}
  providers: [amazon, vms]
  hardware: {types: [m7i.large]}
  perProvider:
    amazon:
      placement:
        zones: [us-east-1a]
    vms:
      spot: {}
      image: {id: ami-1}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: mixed}
spec:
  os: {distribution: debian, release: "12"}
  providers: [local, vms]
  skipInContainers: true
  swap: {sizeMib: 512}
