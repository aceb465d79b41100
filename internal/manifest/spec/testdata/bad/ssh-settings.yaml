apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  ssh:
    settings:
      PasswordAuthentication: "yes"
      trustedusercakeys: /etc/ssh/ca.pub
      HostCertificate: /etc/ssh/x
      AuthorizedPrincipalsFile: none
      Include: /etc/ssh/more
      Match: all
      Port: "2222"
      AuthorizedKeysFile: none
      Subsystem: sftp internal-sftp
      MaxAuthTries: "3"
      maxauthtries: "4"
      Max-Sessions: "3"
      Banner: "a\nb"
