apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  provider: p
  os: {distribution: debian, release: "12"}
  placement: {zones: ["eu-central-1a eu-central-1b"], keyPair: " mine"}
