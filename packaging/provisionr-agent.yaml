name: provisionr-agent
description: |
  Provisionr agent for machine images
  A machine that has the servers' version of this package joins without downloading the agent.
depends: [systemd, curl]
contents:
  - {dst: /usr/share/doc/provisionr-agent, type: dir, packager: rpm}
  - {src: "bin/provisionr-agent-${ARCH}", dst: /usr/bin/provisionr-agent, expand: true}
  - {src: LICENSE, dst: /usr/share/doc/provisionr-agent/copyright}
