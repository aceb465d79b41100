    - name: full-app
      restartOn: [/opt/app]
      content: "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
