apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  downloads:
    - {path: usr/bin/x, urls: [https://a.example/x], sha256: "0000000000000000000000000000000000000000000000000000000000000000"}
    - {path: /opt/a, urls: [], sha256: "0000000000000000000000000000000000000000000000000000000000000000"}
    - {path: /opt/b, urls: ["file:///x"], sha256: ABC}
    - {path: /opt/c, urls: [https://a.example/x, https://a.example/x]}
    - {path: /opt/d, urls: [https://a.example/x], sha256: "0000000000000000000000000000000000000000000000000000000000000000", strip: 1}
    - {path: /opt, urls: [https://a.example/x], sha256: "0000000000000000000000000000000000000000000000000000000000000000", extract: true, strip: 17}
    - {path: /usr/local/bin, urls: [https://a.example/x], sha256: "0000000000000000000000000000000000000000000000000000000000000000", extract: true, mode: "999"}
    - {path: /etc/provisionr/x, urls: [https://a.example/x], sha256: "0000000000000000000000000000000000000000000000000000000000000000"}
    - {path: /opt/e, urls: [https://a.example/x], sha256: "0000000000000000000000000000000000000000000000000000000000000000", owner: "a b", version: "1"}
