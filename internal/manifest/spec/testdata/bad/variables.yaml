apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  os: {distribution: debian, release: "12"}
  variables:
    bad-name: [a]
    twice: {a: 1, a: 2}
    tagged: [!vault abc]
    endless: &endless [*endless]
    both: x
  structuredVariables: {both: "[]", scalar: "1"}
