# An ACME authority, and the name server at which it validates the challenges for shop.test.
apiVersion: provisionr/v1
kind: Pool
metadata: {name: pebble}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [pebble, knot, curl]
  certificates: [{path: /etc/tls}]
  files:
    - path: /etc/pebble.json
      content: |
        {"pebble": {"listenAddress": ":14000", "managementListenAddress": "127.0.0.1:15000",
          "certificate": "/etc/tls/cert.pem", "privateKey": "/etc/tls/key.pem"}}
    - path: /etc/knot/shop.zone
      template: |
        @ 1 SOA {{ .Machine.FQDN }}. admin 1 60 60 60 1
        @ 1 NS {{ .Machine.FQDN }}.
    - path: /etc/knot/knot.conf
      owner: knot
      template: |
        server:
          listen: {{ .Machine.Address }}@53
        key:
          - id: acme
            algorithm: hmac-sha256
            secret: {{ secret "acme-dns-key" }}
        acl:
          - id: acme
            key: acme
            action: update
        zone:
          - domain: shop.test
            file: /etc/knot/shop.zone
            zonefile-sync: -1
            acl: acme
  services:
    - {name: knot, restartOn: [/etc/knot/knot.conf]}
    - name: pebble
      content: |
        [Service]
        Environment=PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0
        ExecStart=/usr/bin/pebble -config /etc/pebble.json -dnsserver pebble-1.provisionr.internal:53
        [Install]
        WantedBy=multi-user.target
  firewall:
    rules:
      - {name: tcp, ports: ["53", "14000"], from: [any]}
      - {name: udp, protocol: udp, ports: ["53"], from: [any]}
  checks: [{name: listens, tcp: 14000}]
