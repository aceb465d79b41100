// Package network implements the CLI commands `dns` (records and DNSSEC keys), `vpn` (WireGuard devices) and `reach` (which sources the
// firewalls let reach which ports).
package network
