# Removes a machine once its data has moved, and shrinks its pool by one. If the data does not move in time, the machine stays.
# The machine has a turn throughout, so it gets no new clients, and its agent restarts nothing that the drain has stopped.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: retire-machine
spec:
  description: Move the data off a machine, then remove the machine from its pool
  parameters:
    - {name: machine, type: machine, description: "The machine, for example db-3"}
    - {name: drain, description: The program on the machine that starts moving its data}
    - {name: drained, description: The program that succeeds once no data is left}
  steps:
    - name: retire
      machines:
        names: ["{{ .Params.machine }}"]
        steps:
          - run: ["{{ .Params.drain }}"]
            timeout: 1h
          - wait:
              check: {name: drained, command: ["{{ .Params.drained }}"]}
            timeout: 22h
          - action: remove
