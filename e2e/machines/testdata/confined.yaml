# A virtual machine with much that a security module may object to. BIND is confined by both, and has its zone on a data disk.
apiVersion: provisionr/v1
kind: Provider
metadata: {name: vms}
# A bake would emulate a second machine for many minutes, for an image that this pool of one never boots.
spec: {qemu: {owner: s1}, bake: false}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: vms}
spec: {provider: vms, cidr: SUBNET.0/24, managed: true}
---
apiVersion: provisionr/v1
kind: Vpn
metadata: {name: mesh}
spec: {cidr: 10.98.0.0/24}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: vm}
spec:
  size: 1
  provider: vms
  network: vms
  os: {distribution: debian, release: "12"}
  image: {url: IMAGE, sha256: "SHA256"}
  hardware: {cpus: 1, memoryMib: 1024, diskGib: 4, disks: [{sizeGib: 1}]}
  osPolicy: {MODULE, reboot: coordinated, unattendedUpgrades: security}
  packages: [bind9]
  groups: [{name: crew}]
  users:
    - {name: ops, admin: true}
    - name: ada
      groups: [crew]
      sudo: ["/usr/bin/id -*"]
      sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ0pZYmTbCSgtq6VGvFgYX5Ovv1dH4NfmtmxvHCaW6nX ada@example"]
  filesystems: [{path: /var/cache/bind, disk: 1}]
  swap: {sizeMib: 64}
  files:
    - path: /var/cache/bind/shop.test
      content: |
        $TTL 300
        @ SOA www hostmaster 1 3600 600 604800 60
        @ NS www
        www A 192.0.2.10
    - path: /etc/bind/named.conf.options
      template: |
        options { directory "/var/cache/bind"; listen-on { {{ .Machine.Address }}; }; recursion no; dnssec-validation no; notify no; };
        zone "shop.test" { type primary; file "shop.test"; };
      validate: named-checkconf %s
    # The package's script leaves its own key with the directory's label, which Debian's rndc may not read.
    - {path: /etc/bind/rndc.key, owner: bind, content: 'key "rndc-key" { algorithm hmac-sha256; secret "b25seSBmb3IgdGhlIHRlc3Q="; };'}
    - {path: /etc/login.defs, line: UMASK 027, match: ^UMASK}
    - {path: /etc/zone, link: /var/cache/bind/shop.test}
  certificates: [{path: /etc/bind/tls, owner: bind}]
  services:
    - {name: named, restartOn: [/etc/bind/rndc.key], reloadOn: [/etc/bind/named.conf.options, /var/cache/bind/shop.test], confirm: rndc reconfig}
    - {name: own, content: "[Service]\nUser=ada\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"}
  commands:
    - {name: made, user: ada, creates: /home/ada/made, run: "id -un >~/made"}
    # As an entry of files, this would also label the directory. nft stands for a confined program that prints something.
    - {name: owner, before: [named], test: "stat -c %U /var/cache/bind | grep bind", run: "nft --version && chown bind /var/cache/bind"}
  timers: [{name: tidy, schedule: "0 0 29 2 *", user: ada, run: "echo $WORD >~/tidied", environment: {WORD: tidy}}]
  ssh: {port: 2222, settings: {MaxAuthTries: "3"}}
  sysctl: {vm.swappiness: "11"}
  modules: [{name: dummy, options: numdummies=0}]
  transparentHugePages: madvise
  timezone: Europe/Berlin
  # A busy emulated machine reads its time server's answer too late to prove the default of 100ms.
  ntp: {maxOffset: 2s}
  networking: {addresses: [192.0.2.7/32]}
  vpn: {name: mesh}
  firewall:
    rules:
      - {name: web, ports: ["8080"], from: [any]}
      - {name: dns, protocol: udp, ports: ["53"], from: [any]}
