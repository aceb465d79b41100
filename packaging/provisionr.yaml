name: provisionr
description: |
  Keeps pools of machines alike, and proves it
  This package has the server, the command line and the agents that the server hands out.
depends: [systemd, ca-certificates]
conflicts: [provisionr-cli]
contents:
  # rpm removes only the directories that a package lists.
  - {dst: /usr/lib/provisionr, type: dir, packager: rpm}
  - {dst: /usr/share/doc/provisionr, type: dir, packager: rpm}
  - {src: bin/provisionr, dst: /usr/bin/provisionr}
  - {src: agents/*, dst: /usr/lib/provisionr/}
  - {src: share, dst: /usr/share, type: tree}
  - {src: packaging/provisionr.service, dst: /usr/lib/systemd/system/provisionr.service}
  - {src: packaging/sysusers.conf, dst: /usr/lib/sysusers.d/provisionr.conf}
  - {src: packaging/root.conf, dst: /usr/share/provisionr/root.conf}
  - {src: LICENSE, dst: /usr/share/doc/provisionr/copyright}
  - {src: editor-licenses.txt, dst: /usr/share/doc/provisionr/editor-licenses.txt}
scripts:
  postinstall: packaging/postinstall
  preremove: packaging/preremove
  postremove: packaging/postremove
overrides:
  deb:
    # For provisionr ssh and the provider local.
    recommends: [openssh-client, mmdebstrap, debian-archive-keyring, nftables, iproute2]
