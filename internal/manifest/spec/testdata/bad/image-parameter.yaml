apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  image: {parameter: aws/service/debian}
