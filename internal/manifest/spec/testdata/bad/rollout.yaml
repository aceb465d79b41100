apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  rollout:
    waves: [0, 10%, half, 1.5]
    onFailure: revert
    deadline: 1s
    leaveWithin: 10m
    last: ["is leader"]
    windows:
      - {days: [saturday], from: "22:00", to: "24:00"}
      - {from: 9, to: "17:00", timezone: Europe/Munich}
      - {to: "17:00", timezone: CET+1h!}
