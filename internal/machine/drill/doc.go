// Package drill has what the servers and the agent must agree on during a drill of a backup: how restic gets past the firewall of the
// temporary machine, and how that machine prints its result.
package drill
