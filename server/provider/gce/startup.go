package gce

import (
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// startupVersion is the script version that new launch requests record under startupExtra. Retrying a stored request must send the same
// script, so any change to the script needs a new version.
const startupVersion = "2"

// startupScript returns the script that installs and runs cloud-init on images that lack it, as Google's Debian, RHEL and Rocky Linux
// do. Their guest agent runs it at each boot and copies its output to the console
// (https://cloud.google.com/compute/docs/instances/startup-scripts/linux). The network is left as the image has set it up.
func startupScript(r *provisionrv1.LaunchRequest) string {
	if r.GetChoice().GetExtra()[startupExtra] == "" {
		return firstStartupScript
	}
	return "#!/bin/sh\nproxy=" + text.ShellQuote(r.GetHttpProxy()) + "\n" + installCloudInit
}

// installCloudInit is the body of the startup script. It uses the proxy only to install packages, and never prints the proxy's URL,
// which may contain a password. It tolerates repositories that the proxy does not serve. It disables the Google Cloud SDK repository,
// because dnf needs a lot of memory for its index.
const installCloudInit = `command -v cloud-init >/dev/null && exit 0
mkdir -p /etc/cloud/cloud.cfg.d
printf 'datasource_list: [GCE]\nnetwork: {config: disabled}\n' >/etc/cloud/cloud.cfg.d/99-provisionr.cfg
install_it() (
	[ -z "$proxy" ] || export http_proxy="$proxy" https_proxy="$proxy" no_proxy=169.254.169.254,metadata.google.internal
	if command -v apt-get >/dev/null; then
		export DEBIAN_FRONTEND=noninteractive
		apt-get update -q
		apt-get install -q -y --no-install-recommends -o Dpkg::Options::=--force-confold cloud-init
	else
		dnf install -y --disablerepo='google-cloud-*' --setopt='*.skip_if_unavailable=True' --setopt=install_weak_deps=False cloud-init
	fi
)
needs="a way to the package mirrors: placement.publicAddress, Cloud NAT or the Network's httpProxy"
[ -z "$proxy" ] || needs="the package mirrors, through the Network's httpProxy"
echo "provisionr: the image lacks cloud-init; installing it needs $needs"
until install_it; do
	echo "provisionr: cannot install cloud-init yet; waiting for $needs"
	sleep 5
done
cloud-init init
cloud-init modules --mode=config
cloud-init modules --mode=final
`

// firstStartupScript is the script for launch requests stored by release 0.2.0, which record no script version.
const firstStartupScript = `#!/bin/sh
command -v cloud-init >/dev/null && exit 0
mkdir -p /etc/cloud/cloud.cfg.d
printf 'datasource_list: [GCE]\nnetwork: {config: disabled}\n' >/etc/cloud/cloud.cfg.d/99-provisionr.cfg
export DEBIAN_FRONTEND=noninteractive
until apt-get update -q && apt-get install -q -y --no-install-recommends -o Dpkg::Options::=--force-confold cloud-init; do
	sleep 5
done
cloud-init init
cloud-init modules --mode=config
cloud-init modules --mode=final
`
