apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  packages: [
    nginx]
  services: [nginx]
   aliases: [www]
  roles: [app]
