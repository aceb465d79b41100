package server

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
)

// A voter with an empty log could elect a leader that lacks acknowledged writes.
// Safeguard: A server that joins again under its old name has no vote until it has caught up.
func TestEmptyServerInheritsNoVote(t *testing.T) {
	t.Parallel()
	for name, recordDeleted := range map[string]bool{"the same token again": false, "after an interrupted removal": true} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t)
			a, _, old := c.join("a"), c.join("b"), c.join("c")
			old.stop()
			config := old.config
			config.DataDir = t.TempDir()
			if recordDeleted {
				remove := &raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: "c"}}}
				if err := a.member.Commit(t.Context(), remove); err != nil {
					t.Fatal(err)
				}
				config.JoinToken = a.joinToken(t)
			}
			if err := ensureMembership(t, config); err != nil {
				t.Fatal(err)
			}
			members, _ := c.leader().node.Members(t.Context())
			if last := members[len(members)-1]; last.GetMember().GetMetadata().GetName() != "c" || last.GetVoter() {
				t.Errorf("before it has started: %v, want c without a vote", last)
			}
			c.start(config) // This waits for its vote.
		})
	}
}

// Safeguard: A server that has its identity but no log refuses to start, since its vote could lose acknowledged writes.
func TestServerWithoutItsLogDoesNotStart(t *testing.T) {
	c := newTestCluster(t)
	a := c.join("a")
	c.eventually("the server list is saved", func() error {
		_, err := os.Stat(filepath.Join(a.config.DataDir, "identity", "servers"))
		return err
	})
	a.stop()
	if err := os.RemoveAll(filepath.Join(a.config.DataDir, "raft")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := Run(ctx, a.config); !errs.Is(err, errs.Conflict) {
		t.Errorf("got %v, want a conflict", err)
	}
	if _, err := os.Stat(filepath.Join(a.config.DataDir, "raft")); err == nil {
		t.Error("the refused start has created a log, so a restore into this directory would be refused too")
	}
}

// A removed server cannot become a member again, either with its old join token or through a command that was already in flight.
func TestRemovedServerCannotReturn(t *testing.T) {
	c := newTestCluster(t)
	a, b := c.join("a"), c.join("b")
	record := b.store.Read().Member("b")
	if _, err := provisionrv1.NewClusterServiceClient(a.api).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "b"}); err != nil {
		t.Fatal(err)
	}
	c.waitForExit(b)
	config := b.config
	config.DataDir = t.TempDir()
	if err := ensureMembership(t, config); !errs.Is(err, errs.Denied) {
		t.Errorf("joining with the used token: %v, want Denied", err)
	}
	// The last step of a join that began before the removal.
	token, err := ca.ParseServerToken(b.config.JoinToken)
	if err == nil {
		err = a.member.Commit(t.Context(), &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: record, JoinToken: token.ID}}})
	}
	if !errs.Is(err, errs.Denied) {
		t.Errorf("a late join: %v, want Denied", err)
	}
	update := &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: record}}}
	if err := a.member.Commit(t.Context(), update); !errs.Is(err, errs.Denied) {
		t.Errorf("a late update of its record: %v, want Denied", err)
	}
}

// Safeguard: A server is not removed if the remaining voters would have no healthy majority.
func TestRemovalThatWouldLoseTheMajorityIsRefused(t *testing.T) {
	c := newTestCluster(t)
	a, _, down := c.join("a"), c.join("b"), c.join("c")
	down.stop()
	_, err := provisionrv1.NewClusterServiceClient(a.api).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "b"})
	if !errs.Is(errs.FromRPC(err), errs.Unavailable) || a.store.Read().Member("b") == nil {
		t.Errorf("removing b while c is down: %v, want Unavailable and b still a member", err)
	}
}

// Server b has registered but never started, so it is a Raft learner without a vote. Removing server a would leave no voter, and is
// refused.
func TestLearnerDoesNotReplaceTheOnlyVoter(t *testing.T) {
	c := newTestCluster(t)
	a := c.join("a")
	if err := ensureMembership(t, c.config("b")); err != nil {
		t.Fatal(err)
	}
	_, err := provisionrv1.NewClusterServiceClient(a.api).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "a"})
	if !errs.Is(errs.FromRPC(err), errs.Conflict) || a.store.Read().SealedKey().GetWrapped()["a"] == nil {
		t.Errorf("removing a before b has started: %v, want Conflict and a's data key kept", err)
	}
}

// ensureMembership runs only the first step of startup, which joins the cluster if the data directory is empty.
func ensureMembership(t *testing.T, config Config) error {
	errStopHere := errors.New("no port")
	config.Simulation.Listen = func(string, string) (net.Listener, error) { return nil, errStopHere }
	if err := Run(t.Context(), config); !errors.Is(err, errStopHere) {
		return err
	}
	return nil
}
