// Package port defines the ports that Provisionr listens on.
package port

// Ports of servers, each unless configured otherwise.
const (
	// API serves gRPC, REST, the console and booting machines.
	API = 7443
	// Agents is where agents call.
	Agents = 7444
	// Members is where the other servers call.
	Members = 7445
)

// Ports of machines.
const (
	// SSH is sshd's.
	SSH = 22
	// Greeting greets with the machine's id (TCP), so that a server or a peer can confirm that the machine is reached.
	Greeting = 7446
	// Canary listens (TCP) and is dropped by the machine's own firewall, which proves that it drops.
	Canary = 7447
	// WireGuard is where members of a Vpn listen (UDP), unless the Vpn has another port.
	WireGuard = 51820
)
