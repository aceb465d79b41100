// Package repository says where a pool keeps its backups, and with which password.
//
// A pool that names no repository stores a copy of the cluster's default when it gets its backups. A later default therefore separates
// no pool from its snapshots. Machines get passwords that are derived for their pool, and never the secret from which those come.
package repository
