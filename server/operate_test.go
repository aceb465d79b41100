package server

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A server that restarts as non-voting loses its vote. It cannot replace the only voter, and writes do not need it.
func TestNonVotingMember(t *testing.T) {
	c := newTestCluster(t)
	a, b := c.join("a"), c.join("b")
	b.stop()
	config := b.config
	config.NonVoting = true
	b = c.start(config) // waits until the vote is gone

	_, err := provisionrv1.NewClusterServiceClient(b.api).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "a"})
	if !errs.Is(errs.FromRPC(err), errs.Conflict) || a.store.Read().Member("a") == nil {
		t.Errorf("removing the only voter: %v, want Conflict and a still a member", err)
	}
	b.stop()
	if _, err := provisionrv1.NewClusterServiceClient(a.api).CreateJoinToken(t.Context(), &provisionrv1.CreateJoinTokenRequest{}); err != nil {
		t.Errorf("a write without the non-voter: %v", err)
	}
}

// Safeguard: A dead server that is removed automatically loses its copy of the data key.
func TestDeadMemberIsRemoved(t *testing.T) {
	c := newTestCluster(t)
	a := c.join("a")
	c.nonVoting = true
	c.join("b").stop()
	a.stop()
	config := a.config
	config.RemoveDeadAfter = 100 * time.Millisecond
	a = c.start(config)
	c.waitForEvent("DeadMemberRemoved", "server b")
	c.eventually("b is gone", func() error {
		if slices.Contains(a.node.Servers(), "b") || a.store.Read().SealedKey().GetWrapped()["b"] != nil {
			return errors.New("it is in the Raft configuration or has the data key")
		}
		return nil
	})
}

func TestWarningIsNotRepeated(t *testing.T) {
	a := newTestCluster(t).join("a")
	var got []string
	for _, message := range []string{"one", "two", "one"} {
		a.warner.Raise(t.Context(), event.BackupFailing.New(message))
	}
	for e := range a.store.Read().Events(0) {
		if event.BackupFailing.Is(e) {
			got = append(got, e.GetMessage())
		}
	}
	if !slices.Equal(got, []string{"one", "two"}) {
		t.Errorf("events %q, want each message once", got)
	}
}
