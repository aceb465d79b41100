// Package metadata says where the clouds' metadata services are, and which of them announce the end of a spot machine. Clouds are named
// by the kind of their provider.
//
// Plugins have none. From a hypervisor's guest the usual address may lead to the service of the host, and so to the host's credentials.
package metadata

// Address is where every such service answers over IPv4, on port 80.
const Address = "169.254.169.254"

// Endpoints returns the TCP endpoints, as host:port, that a machine of a cloud needs for booting and for its identity.
func Endpoints(kind string) []string {
	const usual = Address + ":80"
	switch kind {
	case "aws": // Amazon EC2 User Guide, "Access instance metadata for an EC2 instance"
		return []string{usual, "[fd00:ec2::254]:80"}
	case "gce": // Compute Engine, "View and query VM metadata"; Shielded VMs also have HTTPS
		return []string{usual, Address + ":443", "[fd20:ce::254]:80"}
	case "openstack": // Nova's user guide, "Metadata"
		return []string{usual, "[fe80::a9fe:a9fe]:80"}
	case "azure": // Azure Virtual Network, "What is IP address 168.63.129.16?": the wire server, to which a machine reports its boot
		return []string{usual, "168.63.129.16:80", "168.63.129.16:32526"}
	case "hetzner": // hcloud-go, hcloud/metadata
		return []string{usual}
	}
	return nil
}

// Announces reports whether a cloud's service tells a spot machine that it is reclaimed. That of sim has no address: it tells its
// simulated agents directly.
func Announces(kind string) bool {
	return kind == "aws" || kind == "gce" || kind == "azure" || kind == "sim"
}
