// Package pool implements the CLI commands for pools of machines. They change pools (plan, apply, scale, delete), control and follow
// the rollout of a change (rollout, wait), and show whether machines match their manifest (describe, verify, why).
package pool
