package session

import (
	"cmp"
	"context"
	"crypto/x509"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/receipt"
	"github.com/provisionr/provisionr/server/state"
)

// readReceipt verifies and returns the receipt in an agent's Hello, or nil if there is no valid one. A receipt is a server-signed copy
// of the machine's record and of digests of its configuration. If the cluster was restored from a snapshot that lacks the machine,
// readReceipt recreates the record from the receipt.
func (h *Hub) readReceipt(ctx context.Context, id string, cert *x509.Certificate, hello *agentv1.Hello) (*raftlogv1.Receipt, error) {
	r, err := h.notary.Verify(hello.GetReceipt(), id, pki.CertFingerprint(cert))
	if err != nil {
		return nil, err
	}
	if command := receipt.TakeBack(h.cfg.State.Read(), r); command != nil {
		if err := h.commitAsMachine(ctx, id, command); err != nil {
			return nil, err
		}
	}
	// The receipt predates the last restore, and the machine's record could not be recreated.
	if s := h.cfg.State.Read(); r != nil && r.GetRestore() != s.RestoreID() && s.KeepsInstance(id) {
		why := cmp.Or(s.UnknownInstance(id).GetObstacle(), "its provider has not listed it")
		return nil, errs.New(errs.Unavailable, "machine %s is not in the restored snapshot, and cannot be taken back yet: %s", id, why).
			WithHint("the machine keeps its configuration and tries again; see `provisionr status`")
	}
	return r, nil
}

// offerReceipt queues the receipt for a session's compiled state, unless the agent has it.
func (h *Hub) offerReceipt(snapshot *state.Snapshot, s *session, m *provisionrv1.Machine) error {
	basis := receiptBasisOf(snapshot, m, s.compiled.Hash())
	if basis.hash == s.receiptBasis.hash {
		return nil
	}
	last := s.receipt.Load()
	r, err := h.notary.Issue(snapshot, s.machine, last)
	if err != nil {
		return err
	}
	if r != last {
		signed, err := h.notary.Sign(r)
		if err != nil {
			return err
		}
		s.out.offerReceipt(signed)
	}
	s.receipt.Store(r)
	s.receiptBasis = basis
	return nil
}

// receiptBasis identifies the versions of the machine's record, its pool and its desired state from which a receipt was made, so that
// the receipt is not rebuilt on every pass. record and pool are compared only after a write to the machine's inputs, because reports and
// resizes do not change the fields that a receipt contains.
type receiptBasis struct {
	record, pool *provisionrv1.Version
	hash         string
}

func receiptBasisOf(s *state.Snapshot, m *provisionrv1.Machine, hash string) receiptBasis {
	return receiptBasis{m.GetMetadata().GetVersion(), s.Pool(m.GetSpec().GetPool()).GetMetadata().GetVersion(), hash}
}

// updateWithheld records and reports whether the session's desired state must be withheld. After a restore it is withheld as long as
// sending it might roll the machine back to an older configuration. Once it is released, the agent is asked to send all its proofs
// again, because proofs about machines that had no record yet were dropped.
func (s *session) updateWithheld(snapshot *state.Snapshot, m *provisionrv1.Machine) bool {
	before := s.withheld
	if s.withheld = snapshot.KeepsConfiguration(m); before && !s.withheld && !s.obsolete() {
		s.out.add(&agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Verify{Verify: &agentv1.Verify{}}})
	}
	return s.withheld
}

// compareRestored calls compareAll after each change of the state while any desired state is withheld, until ctx ends.
func (h *Hub) compareRestored(ctx context.Context) {
	for {
		changed, began := h.watch(), time.Now()
		waiting, err := h.compareAll(ctx)
		took := time.Since(began)
		if !waiting {
			changed = nil
		}
		var retry <-chan time.Time
		if err != nil && ctx.Err() == nil {
			h.cfg.Logger.Warn("cannot compare a machine with the restored state; trying again", "error", err)
			retry = time.After(reportRetryDelay)
		}
		select {
		case <-ctx.Done():
		case <-h.withheld:
		case <-changed:
		case <-retry:
		}
		if !times.Sleep(ctx, h.restAfter(took)) {
			return
		}
	}
}

// compareAll compares the receipt of each machine whose desired state is withheld with the restored state, and commits the results. It
// reports whether there are any such machines.
func (h *Hub) compareAll(ctx context.Context) (waiting bool, err error) {
	var group errgroup.Group
	group.SetLimit(maxCommits)
	snapshot := h.cfg.State.Read()
	for _, s := range h.all() {
		if !snapshot.KeepsConfiguration(snapshot.Machine(s.machine)) {
			continue
		}
		waiting = true
		group.Go(func() error {
			r := s.receipt.Load()
			if command := receipt.TakeBack(snapshot, r); command != nil {
				return h.commitAsMachine(ctx, s.machine, command)
			}
			command, err := h.notary.Compare(snapshot, s.machine, r, s.cached)
			if command == nil {
				return err
			}
			return h.commitAsMachine(ctx, s.machine, command)
		})
	}
	return waiting, group.Wait()
}
