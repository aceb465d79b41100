apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  image: {id: ami-1}
  hardware: {types: [m7i.large], disks: [{sizeGib: 10}], rootDisk: {type: gp3}}
  placement: {zones: [a]}
  spot: {}
