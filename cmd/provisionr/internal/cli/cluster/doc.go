// Package cluster implements the CLI commands for administering Provisionr itself: `cluster` (the servers), `audit`, `agents`,
// `provider` and `support`.
package cluster
