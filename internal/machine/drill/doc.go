// Package drill contains the definitions that the servers and the agent share for a backup drill, which tests a backup by restoring it
// on a temporary machine. It defines how restic is allowed through that machine's firewall, and the format in which the machine prints
// its result.
package drill
