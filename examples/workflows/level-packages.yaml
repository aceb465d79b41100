# Gives the machines of a pool the same versions of some packages. `provisionr verify` prints the parameters where machines differ.
# If a version is no longer on offer, all machines get the one that replaced it. No package is downgraded.
apiVersion: provisionr/v1
kind: Workflow
metadata:
  name: level-packages
spec:
  description: Upgrade packages to the same versions on all machines, in waves
  parameters:
    - {name: pool, type: pool, description: The pool whose machines differ}
    - {name: packages, description: "The versions to reach, for example app=2.0,libapp=2.0"}
  steps:
    - name: upgrade
      machines:
        pool: "{{ .Params.pool }}"
        waves: ["1", "25%"]
        steps:
          - script: |
              export DEBIAN_FRONTEND=noninteractive LC_ALL=C
              fail() { echo "$*" >&2; exit 1; }
              withdrawn() { fail "no repository offers $name $version or newer: give the package a version in the pool's manifest"; }
              wanted=$(printf %s "$PARAM_packages" | tr , '\n')
              if printf '%s\n' "$wanted" | grep -qvxE '[A-Za-z0-9][A-Za-z0-9._+-]*=[A-Za-z0-9][A-Za-z0-9._+:~^-]*'; then
                fail "the parameter packages must look like app=2.0,libapp=2.0"
              fi
              set --

              if [ ! -e /etc/debian_version ]; then
                dnf -q -y --refresh makecache
                offered() { dnf -q --setopt=disable_excludes=main repoquery "$@" | grep -q .; }
                for package in $wanted; do
                  name=${package%%=*} version=${package#*=}
                  rpm --quiet -q "$name" || continue
                  if offered "$name-$version"; then
                    set -- "$@" "$name-$version"
                  else
                    offered --whatprovides "$name > $version" || withdrawn
                    set -- "$@" "$name"
                  fi
                done
                [ $# = 0 ] || dnf -y --setopt=disable_excludes=main upgrade "$@"
                exit
              fi

              apt-get -q -o APT::Update::Error-Mode=any update
              for package in $wanted; do
                name=${package%%=*} version=${package#*=}
                offers=$(apt-cache madison "$name" | awk '$NF == "Packages" {print $3}')
                if ! echo "$offers" | grep -qxF "$version"; then
                  candidate=$(apt-cache policy "$name" | awk '$1 == "Candidate:" {print $2}')
                  dpkg --compare-versions "$candidate" gt "$version" || withdrawn
                  version=$candidate
                fi
                set -- "$@" "$name=$version"
              done
              # apt forgets the hold of a package that it upgrades.
              held=$(apt-mark showhold)
              trap '[ -z "$held" ] || apt-mark hold $held >/dev/null' EXIT
              apt-get -q -y -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold \
                --only-upgrade --no-remove --no-install-recommends --allow-change-held-packages install "$@"
            timeout: 30m
          - action: converge
