apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  hardware:
    rootDisk: {sizeGib: 20, type: "gp 3"}
    disks:
      - {type: gp3}
      - {sizeGib: 100000}
      - {sizeGib: 10, iops: many}
