#!/bin/bash
# The life of the Debian packages. TestInstall runs it on disposable machines, with the packages in /srv.
set -eux
cd /srv
test -f next.deb
export DEBIAN_FRONTEND=noninteractive
apt() { apt-get -qq -y --no-install-recommends "$@"; }
pid() { systemctl show --value -p MainPID provisionr; }
fails() { if "$@"; then exit 1; fi; }
kept_data() { timeout 120 sh -c 'until provisionr get pool zk; do sleep 1; done'; }

apt install ./provisionr-cli_*.deb ./provisionr-agent_*.deb
provisionr server 2>&1 | grep 'only the command line'
provisionr-agent status | grep generation

apt install ./provisionr_*.deb
test "$(pid)" = 0
provisionr server setup --name s1 --api-port 22 2>&1 | grep 'in use'
provisionr server setup --name s1
test "$(stat -c %U:%a /var/lib/provisionr) $(stat -c %U "/proc/$(pid)")" = 'provisionr:700 provisionr'
provisionr apply --yes -f manifest.yaml
provisionr apply --yes --no-wait -f /usr/share/provisionr/examples/zookeeper.yaml >/dev/null
provisionr wait machine zk-1 zk-2 zk-3 --for status.sessionSeen=true --timeout 5m
fails provisionr server setup

provisionr machine userdata zk-1 >user-data
cloud-init schema --config-file user-data

before=$(pid)
apt install ./next.deb
test "$(pid)" != "$before"
kept_data

apt remove provisionr
test "$(pid)" = 0
apt install ./next.deb
kept_data

# A purge leaves the disks of machines alone.
mkdir -p /var/lib/provisionr/qemu/vms/disks/db-1
apt purge provisionr
rmdir /var/lib/provisionr/qemu/vms/disks/db-1
apt install ./next.deb
kept_data
apt purge provisionr
fails test -e /var/lib/provisionr
fails test -e /etc/default/provisionr

# This container cannot boot machines. With --local the service must get as far as it can: it creates their network, as root.
host_state() { ip -br link && nft list tables && ls /sys/fs/cgroup | grep '^provisionr' || true; sysctl net.ipv4.ip_forward; ls /run/provisionr 2>&1 || true; }
untouched=$(host_state)
for attempt in first second; do
	apt install ./provisionr_*.deb
	provisionr server setup --local 2>&1 | tee /dev/stderr | grep 'install mmdebstrap'
	test "$(stat -c %U /var/lib/provisionr)" = root
	# The cgroup stays when the last machine is deleted.
	mkdir "/sys/fs/cgroup/$(nft list tables | grep -o 'provisionr-[a-z0-9]\{8,\}')"
	set_up=$(host_state)
	test "$set_up" != "$untouched"

	# A machine keeps its network.
	mkdir /var/lib/provisionr/local/machines/m-$attempt
	apt purge provisionr
	test "$(host_state)" = "$set_up"
	rmdir /var/lib/provisionr/local/machines/m-$attempt

	apt install ./provisionr_*.deb
	apt purge provisionr
	test "$(host_state)" = "$untouched"
done
apt install ./provisionr_*.deb
