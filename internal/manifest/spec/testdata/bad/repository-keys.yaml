apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  repositories:
    - {name: none, uris: [https://a.example], suites: [stable], components: [main]}
    - {name: unhashed, uris: [https://a.example], suites: [stable], components: [main], signedByUrl: "https://a.example/key"}
    - {name: short, uris: [https://a.example], suites: [stable], components: [main], signedByUrl: "https://a.example/key", signedBySha256: abc}
    - {name: ftp, uris: [https://a.example], suites: [stable/], components: [main], signedByUrl: "ftp://a.example/key", signedBySha256: "0000000000000000000000000000000000000000000000000000000000000000"}
    - {name: bare, uris: [https://a.example], signedByUrl: "https://a.example/key", signedBySha256: "0000000000000000000000000000000000000000000000000000000000000000"}
  packages:
    - {name: nginx, repository: bar}
    - {name: kafka, repository: elsewhere.example}
    - {name: nano, absent: true, hold: true}
    - {name: vim, absent: true, repository: bare}
