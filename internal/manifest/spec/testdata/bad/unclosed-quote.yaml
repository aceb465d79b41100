apiVersion: provisionr/v1
kind: "Pool
