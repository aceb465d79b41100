apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  timezone: Europe//Berlin
  locale: deutsch
  swap: {sizeMib: 512, path: /proc/swap}
