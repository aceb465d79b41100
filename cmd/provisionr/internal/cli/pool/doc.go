// Package pool has the commands that change pools through manifests, steer and follow their rollouts, and show their proofs.
package pool
