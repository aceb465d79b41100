// Package repository determines the restic repository in which a pool stores its backups, and the repository's password.
//
// A pool that names no repository saves a copy of the cluster's default when its backups are first enabled, so changing the default
// later does not separate the pool from its backups. Each pool's password is derived from the default's secret. Machines get only
// derived passwords, never that secret.
package repository
