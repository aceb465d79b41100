# Installs a kernel and boots it, on one machine first. Containers share their host's kernel, so this needs virtual machines.
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: kernel-update}
spec:
  description: Install a kernel and reboot into it, asking after the first machine
  parameters:
    - {name: pool, type: pool}
    - {name: package, default: linux-image-cloud-amd64, description: The kernel's package}
  steps:
    - name: update
      machines:
        pool: "{{ .Params.pool }}"
        waves: ["1", "25%"]
        approve: {message: "The first machine runs the new kernel. Update the others?", notStarter: true}
        steps:
          - script: |
              # apt reads patterns, and removes a package whose name is followed by a dash.
              case $PARAM_package in *[!a-z0-9.+-]* | *-) echo "the parameter package must be the name of one package" >&2; exit 1 ;; esac
              export DEBIAN_FRONTEND=noninteractive
              apt-get -q -o DPkg::Lock::Timeout=300 update
              apt-get -q -y -o DPkg::Lock::Timeout=300 --no-install-recommends install -- "$PARAM_package"
            timeout: 30m
          - action: reboot-if-needed
          - script: |
              echo "running $(uname -r)"
              [ "$(uname -r)" = "$(linux-version list | linux-version sort | tail -n 1)" ]
