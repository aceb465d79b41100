name: provisionr-cli
description: |
  Command line for Provisionr clusters
  This package has no server. The package provisionr has both.
conflicts: [provisionr]
contents:
  - {dst: /usr/share/doc/provisionr-cli, type: dir, packager: rpm}
  - {src: cli/provisionr, dst: /usr/bin/provisionr}
  - {src: share, dst: /usr/share, type: tree}
  - {src: LICENSE, dst: /usr/share/doc/provisionr-cli/copyright}
overrides:
  deb:
    recommends: [openssh-client]
