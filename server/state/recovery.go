package state

import (
	"context"
)

// MaxDifferences limits how many differences between the restored state and the real machines a recovery lists.
const MaxDifferences = 200

// RecoveryWait is the message for work that is blocked by a recovery, and RecoveryHint is its remedy.
const (
	RecoveryWait = "the cluster was restored from a snapshot, and changes no machine until it resumes"
	RecoveryHint = "`provisionr status` lists what differs from the snapshot, and `provisionr cluster resume` goes on"
)

// Recovering reports whether the state comes from a restored snapshot on which the cluster must not act yet.
func (s *Snapshot) Recovering() bool { return s.Cluster().GetRecovery() != nil }

// RunUnless runs a loop whenever it need not wait, which may depend only on the cluster's record. A wait or a restore cancels the loop's
// context, and the loop starts again afterwards. RunUnless returns when ctx ends, or when the loop returns by itself.
func (s *Store) RunUnless(ctx context.Context, waits func(*Snapshot) bool, loop func(context.Context) error) error {
	for s.awaitCluster(ctx, func(now *Snapshot) bool { return !waits(now) }) {
		incarnation := s.Read().Cluster().GetIncarnation()
		running, stop := context.WithCancel(ctx)
		interrupted := make(chan bool)
		go func() {
			found := s.awaitCluster(running, func(now *Snapshot) bool { return waits(now) || now.Cluster().GetIncarnation() != incarnation })
			stop()
			interrupted <- found
		}()
		err := loop(running)
		stop()
		if !<-interrupted {
			return err
		}
	}
	return ctx.Err()
}

// awaitCluster waits for a condition on the cluster's record. It reports false if ctx ends first.
func (s *Store) awaitCluster(ctx context.Context, condition func(*Snapshot) bool) bool {
	for ctx.Err() == nil {
		changed := s.Watch(TableCluster)
		if condition(s.Read()) {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return false
}
