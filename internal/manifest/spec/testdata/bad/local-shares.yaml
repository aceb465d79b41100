apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  sysctl: {vm.swappiness: "1", net.core.somaxconn: "1024"}
  modules: [{name: br_netfilter}]
  swap: {sizeMib: 0}
  filesystems: [{path: /data, device: /dev/vdb}]
  osPolicy: {apparmor: enabled, selinux: permissive, unattendedUpgrades: security}
