# Installs all pending package updates, security fixes included, on one machine and, after approval, on the others.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: security-updates
spec:
  description: Install updates in waves, ask after the first machine, and reboot only where that is needed
  parameters:
    - {name: pool, type: pool, description: The pool to update}
  steps:
    - name: update
      machines:
        pool: "{{ .Params.pool }}"
        waves: ["1", "25%"]
        approve:
          message: "The first machine of {{ .Params.pool }} is updated and healthy. Update the others?"
        steps:
          - script: |
              if [ -n "${PACKAGE_LOCK:-}" ]; then
                echo "the packages of this pool are locked; update them with: provisionr lock update $PARAM_pool" >&2
                exit 1
              fi
              export DEBIAN_FRONTEND=noninteractive
              apt-get -q -o DPkg::Lock::Timeout=300 -o APT::Update::Error-Mode=any update
              apt-get -q -y -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold --with-new-pkgs upgrade
            timeout: 30m
          - action: reboot-if-needed
          - wait: {ready: 10s}
