apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  repositories:
    - name: extra
      uris: ["http://deb.example.org/\x01"]
      suites: [bookworm]
      signedBy: |
        -----BEGIN PGP PUBLIC KEY BLOCK-----
        -----END PGP PUBLIC KEY BLOCK-----
  files:
    - path: "/etc/motd\x7f"
      content: hello
  users:
    - name: ada
      shell: "/bin/ba\x01sh"
      sshKeys:
        - "ssh-ed25519\tAAAAC3NzaC1lZDI1NTE5AAAAIJ0pZYmTbCSgtq6VGvFgYX5Ovv1dH4NfmtmxvHCaW6nX ada"
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: lab}
spec:
  provider: local
  cidr: 10.9.0.0/24
  httpProxy: "http://10.9.0.1:3142/;x"
