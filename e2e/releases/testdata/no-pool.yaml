apiVersion: provisionr/v1
kind: Workflow
metadata: {name: differs}
spec:
  steps: [{name: look, machines: {role: nobody, steps: [{run: [id]}]}}]
