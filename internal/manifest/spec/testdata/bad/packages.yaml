apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  packages:
    - name: curl
    - name: Curl
    - name: curl
    - name: vim=9.0
    - name: nano
      version: "7.2-1"
      absent: true
    - curl
    - name: htop
      version: latest
