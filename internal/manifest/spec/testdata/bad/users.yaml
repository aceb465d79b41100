apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  users:
    - name: ops
      sshKeys:
        - "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGPKSUTyz1HwHReFVvD5obVsALAgJRNarH4TRpNePnAS a@b"
        - "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGPKSUTyz1HwHReFVvD5obVsALAgJRNarH4TRpNePnAS again"
        - not a key
        - |
          -----BEGIN OPENSSH PRIVATE KEY-----
          b3BlbnNzaC1rZXktdjEAAAAA
          -----END OPENSSH PRIVATE KEY-----
    - name: ops
    - name: Ops!
    - name: dev
      admin: yes
      groups: [docker, docker]
      shell: bash
    - name: root
      absent: true
