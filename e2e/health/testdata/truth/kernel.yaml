# The assumptions that need a kernel. The test appends "mode: audit" once the pool is ready.
apiVersion: provisionr/v1
kind: Provider
metadata: {name: kernels}
spec:
  qemu: {owner: s1}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: kernels}
spec: {provider: kernels, cidr: SUBNET.0/24, managed: true}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: kernel}
spec:
  size: 1
  provider: kernels
  network: kernels
  os: {distribution: debian, release: "12"}
  hardware: {cpus: 1, memoryMib: 512, diskGib: 8, disks: [{sizeGib: 1, keep: true}]}
  verify: {profiles: [hadoop], hadoopConfig: /etc/hadoop}
  users: [{name: ops, admin: true}]
  files:
    - {path: /etc/hadoop/core-site.xml, content: "<configuration/>\n"}
  sysctl: {vm.swappiness: "1"}
  transparentHugePages: never
  modules: [{name: dummy, options: numdummies=0}]
  swap: {sizeMib: 64}
  filesystems: [{path: /data, disk: 1}]
  services:
    - {name: shop.socket, content: "[Socket]\nListenStream=80\nAccept=yes\n"}
    - {name: shop@, content: "[Service]\nExecStart=true\n"}
  firewall:
    rules: [{name: http, ports: ["80"], from: [any]}]
