apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  networking:
    mtu: 100
    addresses: [192.0.2.7, "127.0.0.2/8", 192.0.2.8/24, 192.0.2.8/25]
    routes:
      - {to: 10.9.0.1/16, via: 10.88.0.1}
      - {to: 10.9.0.0/16, via: fd00::1}
      - {to: 10.8.0.0/16, via: 127.0.0.1}
      - {to: 10.7.0.0/16, via: 10.88.0.1}
      - {to: 10.7.0.0/16, via: 10.88.0.2}
      - {to: 0.0.0.0/0, via: 10.88.0.1}
      - {via: 10.88.0.1}
