# Brings the machines of a pool to the newest kernel of their flavour, and reboots those that need it.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: level-kernels
spec:
  description: Upgrade the kernel in waves, and reboot only where that is needed
  parameters:
    - {name: pool, type: pool, description: The pool whose machines differ}
  steps:
    - name: upgrade
      machines:
        pool: "{{ .Params.pool }}"
        waves: ["1", "25%"]
        steps:
          - script: |
              if systemd-detect-virt --quiet --container; then
                echo "a container runs the kernel of its host"
              elif [ -e /etc/debian_version ]; then
                # These are the packages without a version in their names, which depend on the newest kernel.
                packages=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' 'linux-image-*' |
                  awk '$1 == "installed" && $2 !~ /[0-9]\.[0-9]+\.[0-9]/ {print $2}')
                [ -n "$packages" ] || { echo "no package such as linux-image-amd64 is installed: add one to the pool's packages" >&2; exit 1; }
                export DEBIAN_FRONTEND=noninteractive
                apt-get -q -o APT::Update::Error-Mode=any update
                apt-get -q -y -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold \
                  --only-upgrade --no-remove --no-install-recommends install $packages
              else
                dnf -y --refresh upgrade 'kernel*'
              fi
            timeout: 30m
          - action: reboot-if-needed
          - wait: {ready: 10s}
