# Two machines that prove each other's names.
apiVersion: provisionr/v1
kind: Pool
metadata: {name: peers}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  services:
    - {name: shop.socket, content: "[Socket]\nListenStream=80\nAccept=yes\n"}
    - {name: shop@, content: "[Service]\nExecStart=true\n"}
  firewall:
    rules: [{name: http, ports: ["80"], from: [any]}]
