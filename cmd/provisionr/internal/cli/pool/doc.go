// Package pool has the commands that change pools through manifests, control and follow their rollouts, and show their proofs.
package pool
