    - name: reloaded
      reloadOn: [/etc/full/content, /etc/full/tls]
      content: "[Service]\nExecStart=/bin/sleep infinity\nExecReload=/bin/true\n[Install]\nWantedBy=multi-user.target\n"
  certificates: [{path: /etc/full/tls}]
  commands: [{name: once, run: "echo done >>/etc/full/log", creates: /etc/full/log, runOn: [/etc/full/content]}]
  timers: [{name: yearly, schedule: "0 3 1 7 *", run: "true"}]
