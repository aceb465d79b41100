apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  provider: vms
  hardware: {disks: [{sizeGib: 10}]}
  filesystems:
    - {path: /data, disk: 2}
    - {path: /data, disk: 1, device: /dev/vdb}
    - {path: /none}
    - {path: /, disk: 1}
    - {path: /usr, device: /dev/vdc}
    - {path: /boot/efi, device: /dev/vdd}
    - {path: /var, device: /dev/vde}
    - {path: /a b, device: /dev/vdf}
    - {path: /x/../y, device: /dev/vdg}
    - {path: /z, device: /dev/../etc/passwd}
    - {path: /w, device: vdh, type: btrfs, options: [noatime, "a b"], label: "much too long a label"}
    - {path: /v, device: /dev/vdi, label: one}
    - {path: /u, device: /dev/vdi, label: one}
    - {path: /var/lib/postgresql, device: /dev/vdj, options: [noatime, noatime]}
