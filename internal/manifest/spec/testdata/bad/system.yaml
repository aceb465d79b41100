apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  provider: vms
  timezone: UTC+2
  locale: de_DE
  sysctl:
    vm.swappiness: 10
    vm/overcommit_memory: "1"
    vm.overcommit_memory: "1"
    net/../../etc/passwd: "1"
    net..ipv4: "1"
    kernel: "1"
    "Vm.x": "1"
    kernel.panic: "1\n"
    net.ipv4.ip_forward: "0"
  vpn: {name: wg, gateway: true, relay: true, behindNat: true}
  modules:
    - {name: br_netfilter}
    - {name: br-netfilter}
    - {name: a b}
    - {name: floppy, absent: true, options: x=1}
  swap: {sizeMib: 0, path: /swapfile}
  osPolicy: {unattendedUpgrades: sometimes, reboot: now, selinux: on, apparmor: "off"}
  mode: watch
  verify: {profiles: [hadop]}
