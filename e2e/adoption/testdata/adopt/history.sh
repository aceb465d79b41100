#!/bin/sh
# Gives a new machine a history: a name, a web server, a database, cron jobs, firewalls of its own, and people who log in.
set -eu
export DEBIAN_FRONTEND=noninteractive
apt="apt-get -qq -o Dpkg::Options::=--force-unsafe-io --no-install-recommends"
$apt update
$apt install nginx-light redis-server cron ufw fail2ban python3-systemd docker.io busybox-static nftables chrony tzdata openssh-server

touch /etc/cloud/cloud-init.disabled
hostname shop
echo shop >/etc/hostname
printf '127.0.0.1 localhost\n127.0.1.1 shop.example.com shop\n%s www.example.com\n# The till\n192.0.2.50 till\n' "$ADDRESS" >/etc/hosts
ln -sf /usr/share/zoneinfo/Europe/Lisbon /etc/localtime
echo '@daily root redis-cli save' >/etc/cron.d/shop

printf 'bind 0.0.0.0\nprotected-mode no\n' >>/etc/redis/redis.conf
systemctl restart redis-server nginx cron
redis-cli set orders 42
redis-cli save

useradd -m -s /bin/sh alice
useradd -m -s /bin/sh bob
echo "alice:$PASSWORD" | chpasswd
install -d -o bob /home/bob/.ssh
echo "$KEY" >/home/bob/.ssh/authorized_keys
printf 'PasswordAuthentication yes\nUsePAM yes\n' >/etc/ssh/sshd_config
systemctl restart ssh

for port in 22 80 6379; do ufw allow $port/tcp; done
ufw logging off
ufw --force enable
printf '[sshd]\nbackend = systemd\nmaxretry = 1000\n' >/etc/fail2ban/jail.local
systemctl restart fail2ban

# A test machine has fewer capabilities than Docker grants by default.
tar -C /usr -c --no-recursion bin bin/busybox | docker import - box
docker run -d --cap-drop ALL --name web -p 8080:8080 box /bin/busybox httpd -f -p 8080
# ufw closes this port, whatever the pool allows.
systemd-run --unit admin busybox httpd -f -p 9000

until fail2ban-client set sshd banip 192.0.2.66; do sleep 0.2; done
until iptables -S | grep -q 192.0.2.66; do sleep 0.2; done
