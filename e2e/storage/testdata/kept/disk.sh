# shellcheck shell=sh
# A container cannot mount a block device. These functions imitate one with a file for the agent to format, and a tmpfs for its content.

prepare_machine() {
	mkdir /etc/systemd/system/srv-data.mount.d
	cat >/etc/systemd/system/srv-data.mount.d/imitation.conf <<-EOF
		[Unit]
		AssertPathExists=/dev/kept
		[Mount]
		What=/run/disk
		Type=none
		Options=bind
	EOF
	touch /run/provisionr-first-boot # as cloud-init does on a machine that Provisionr launches
}

attach_disk() {
	mkdir /run/disk
	mount -t tmpfs -o mode=755 disk /run/disk
	mount -t tmpfs numbers /sys/dev/block
	ln -s kept "/sys/dev/block/$(mountpoint -d /run/disk)"
	if [ -e /var/disk.tar ]; then
		tar -C / --numeric-owner --xattrs --xattrs-include='*' -xf /var/disk.tar
	else
		truncate -s 16M /dev/kept.new
	fi
	mv /dev/kept.new /dev/kept
}

save_disk() {
	systemctl stop provisionr-agent postgresql@15-main timer-stamp.timer
	mv /dev/kept /dev/kept.new
	tar -C / --numeric-owner --xattrs --xattrs-include='*' -cSf /var/disk.tar run/disk dev/kept.new
}

# A daemon that uses the disk, and that the pool does not list.
start_unlisted_daemon() {
	cat >/etc/systemd/system/unlisted.service <<-EOF
		[Service]
		ExecStart=sleep infinity
		Type=exec
		StandardOutput=append:/srv/data/unlisted.log
		[Install]
		WantedBy=multi-user.target
	EOF
	systemctl enable --now unlisted
}

sql() { (cd / && runuser -u postgres -- psql -Atc "$1"); }
