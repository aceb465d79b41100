# shellcheck shell=sh
# Functions for the scripts of TestServersInUse. The test sets SERVER and CLIENT to the addresses of the two machines.

# The client's machine also runs a web server, which is a backend for proxies and publishes the client's SSH key.
set_up_client() {
	ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
	cp /root/.ssh/id_ed25519.pub /srv
	echo from the backend >/srv/index.html
	systemd-run python3 -m http.server --directory /srv 8000
	curl -fsS --retry 8 --retry-connrefused "http://$CLIENT:8000/"
}

# The server boots like one that was installed by hand: without cloud-init, whose delay would hide races between services.
set_up_server() {
	touch /etc/cloud/cloud-init.disabled
	systemctl enable systemd-networkd-wait-online
}

install_packages() {
	apt-get -qq update
	DEBIAN_FRONTEND=noninteractive apt-get -qq install "$@" >/var/log/install.log 2>&1 || { cat /var/log/install.log; return 1; }
}

use_plain_resolv_conf() {
	rm /etc/resolv.conf
	grep ^nameserver /run/systemd/resolve/resolv.conf >/etc/resolv.conf
	systemctl disable --now systemd-resolved
	dpkg --purge systemd-resolved # Its resolvconf command would make dnsmasq ignore resolv.conf.
}

# install_proxy_to HOST:PORT installs an nginx that fails to start unless HOST resolves.
install_proxy_to() {
	install_packages nginx
	echo "server { listen 80; location / { proxy_pass http://$1; } }" >/etc/nginx/sites-available/default
}

# restart UNIT first resets systemd's limit of five starts in ten seconds, which a fast test would reach.
restart() {
	systemctl reset-failed "$1"
	systemctl restart "$1"
}

# timesyncd never runs in a container, so this prints which daemon is installed and enabled, and the hashes of its settings.
show_time_daemon() {
	systemctl list-unit-files --no-legend chrony.service systemd-timesyncd.service
	find /etc /usr/sbin -type f \( -path '*chrony*' -o -path '*timesyncd*' \) -exec sha256sum {} + | sort
}
