// Package network manages the MTU, extra addresses and routes of the interface that has the machine's address.
//
// Changes are applied immediately through rtnetlink and persisted for whatever manages the interface: as a systemd-networkd
// drop-in (which also covers netplan), a NetworkManager dispatcher script or an ifupdown hook. On an unmanaged interface
// the agent reapplies them at startup. No network manager is restarted, so no lease or address is lost.
//
// Additions are recorded on disk first, so exactly those are removed when they leave the manifest. Every change is guarded:
// it is undone if it cuts the machine off.
package network
