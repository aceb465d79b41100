apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: fedora, release: "42"}
  repositories:
    - {name: a, uris: [https://a.example], suites: [stable], signedByUrl: "https://a.example/key", signedBySha256: "0000000000000000000000000000000000000000000000000000000000000000"}
    - {name: b, uris: [https://a.example], components: [main], signedByUrl: "https://a.example/key", signedBySha256: "0000000000000000000000000000000000000000000000000000000000000000"}
    - {name: c, uris: [https://a.example], signedByUrl: "https://a.example/key", signedBySha256: "0000000000000000000000000000000000000000000000000000000000000000"}
  files:
    - {path: /etc/yum.repos.d/c.repo, content: x}
