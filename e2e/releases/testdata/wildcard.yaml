apiVersion: provisionr/v1
kind: Pool
metadata: {name: differs}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  users: [{name: ann, sudo: ["/bin/ls *"]}]
