package hetzner

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/provisionr/provisionr/cloudinit"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// resolvers are Hetzner's DNS resolvers (Hetzner Docs, "Recursive name servers"). Hetzner configures them only for a public interface.
var resolvers = []string{"185.12.64.1", "185.12.64.2"}

// maxResolvers is the most name servers that resolv.conf(5) supports.
const maxResolvers = 3

// routeScript gives a server without a public address its default route, which a private network's DHCP does not announce. The route is
// lost whenever the interface is reconfigured, so a service restores it every five seconds.
const routeScript = `cat >/etc/systemd/system/provisionr-route.service <<'END'
[Unit]
Description=Keep the default route through the private network
[Service]
ExecStart=/bin/sh -c 'while :; do ip route replace default via %s; sleep 5; done'
[Install]
WantedBy=multi-user.target
END
systemctl enable --now --no-block provisionr-route.service
`

// addressScript makes later boots wait for the private address, so that services can listen on it. Hetzner's package hc-utils requests
// the address (in hc-net-ifup@.service) only after the network is considered online, and a systemd drop-in cannot remove that ordering.
// So the script installs a unit that runs the queued hc-net-ifup jobs early. The unit does nothing on an image that configures the
// interface in another way.
const addressScript = `cat >/etc/systemd/system/provisionr-address.service <<'END'
[Unit]
Description=Wait for the private address
After=network-pre.target networking.service
Before=network.target
[Service]
Type=oneshot
ExecStart=-timeout 60 sh -c 'udevadm settle; for u in $$(systemctl list-jobs | grep -o "hc-net-ifup@[^.]*"); do \
systemctl start --job-mode=ignore-dependencies $$u; until ip -4 addr show $${u#*@} | grep -q inet; do sleep 1; done; done'
[Install]
WantedBy=multi-user.target
END
systemctl enable --no-reload provisionr-address
`

const resolverScript = `if [ -d /run/systemd/resolve ]; then
  mkdir -p /etc/systemd/resolved.conf.d
  printf '[Resolve]\nDNS=%[1]s\n' >/etc/systemd/resolved.conf.d/hetzner.conf
  systemctl restart systemd-resolved
else
  printf 'nameserver %%s\n' %[1]s >>/etc/resolv.conf
  [ ! -d /etc/resolvconf/resolv.conf.d ] || printf 'nameserver %%s\n' %[1]s >>/etc/resolvconf/resolv.conf.d/base
fi
`

// Variants of routeScript and resolverScript that last only until shutdown. They are for a machine that will be captured as an image,
// because the image may boot in another network.
const (
	transientRoute = `systemd-run --unit provisionr-route /bin/sh -c 'while :; do ip route replace default via %s; sleep 5; done'
`
	transientResolvers = `printf 'nameserver %%s\n' %s >/run/provisionr-resolv.conf
mount --bind /run/provisionr-resolv.conf /etc/resolv.conf
`
)

// firstBootScript returns a shell script that sets up what Hetzner's images do not: waiting for the private address, the default route
// and DNS resolvers. It also records the IDs of the volumes inherited from the previous machine. The images' hc-utils package obtains
// the private address itself, by DHCP.
func firstBootScript(r *provisionrv1.LaunchRequest, inherited []keptVolume) string {
	var b strings.Builder
	b.WriteString("#!/bin/sh\n")
	route, resolver := routeScript, resolverScript
	if r.GetForImage() {
		route, resolver = transientRoute, transientResolvers
	} else {
		b.WriteString(addressScript)
	}
	// A server without an SSH key gets a root password that is sent by mail and has expired, which makes sudo, cron and chfn fail.
	if r.GetChoice().GetExtra()[extraSSHKey] == "" {
		b.WriteString("usermod -p '*' root\n")
	}
	gateway, err := netip.ParseAddr(r.GetChoice().GetExtra()[extraGateway])
	routed := err == nil && gateway.Is4()
	if routed {
		fmt.Fprintf(&b, route, gateway)
	}
	var servers []string
	for _, text := range r.GetDnsServers() {
		if a, err := netip.ParseAddr(text); err == nil && a.Is4() && len(servers) < maxResolvers {
			servers = append(servers, a.String())
		}
	}
	if len(servers) == 0 && routed {
		servers = resolvers
	}
	if len(servers) > 0 && !r.GetPlacement().GetPublicAddress() {
		fmt.Fprintf(&b, resolver, strings.Join(servers, " "))
	}
	var pairs []string
	for _, v := range inherited {
		pairs = append(pairs, fmt.Sprint(v.Number, v.Raw.ID))
	}
	if len(pairs) > 0 {
		fmt.Fprintf(&b, "echo '%s' >%s\n", strings.Join(pairs, "\n"), cloudinit.VolumesPath)
	}
	return b.String()
}

// withScript combines a cloud-config and a script that runs once into multipart user-data. The script's file name sorts before
// "runcmd", so cloud-init runs it before it starts the agent.
func withScript(config []byte, script string) string {
	const boundary = "provisionr-part"
	return "Content-Type: multipart/mixed; boundary=" + boundary + "\nMIME-Version: 1.0\n\n" +
		"--" + boundary + "\nContent-Type: text/cloud-config\n\n" + string(config) +
		"\n--" + boundary + "\nContent-Type: text/x-shellscript\nContent-Disposition: attachment; filename=hetzner\n\n" + script +
		"\n--" + boundary + "--\n"
}
