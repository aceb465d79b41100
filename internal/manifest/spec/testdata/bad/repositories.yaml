apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  repositories:
    - name: docker
      uris: [ftp://example.org]
      suites: [bookworm]
      signedBy: not a key
    - name: docker
      uris: []
      suites: ["a b"]
      signedBy: |
        -----BEGIN PGP PUBLIC KEY BLOCK-----
        abc
