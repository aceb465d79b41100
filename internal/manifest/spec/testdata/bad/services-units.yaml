apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  services:
    - {name: a, masked: true}
    - {name: b, masked: true, state: stopped, enabled: true}
    - {name: c, masked: true, state: stopped, content: "[Unit]\n"}
    - {name: d, content: "[Unit]\n", override: "[Unit]\n"}
    - {name: e, content: "ExecStart=/bin/true\n"}
    - {name: f, override: ""}
    - {name: g, content: "# fine\n\n[Service]\n"}
    - {name: h, state: stopped, masked: true}
    - {name: worker@}
    - {name: "job@", content: "[Service]\n"}
