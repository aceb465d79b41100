// Package cluster has the commands that operate the servers and what they own: cluster, audit, agents, provider and support.
package cluster
