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

// readReceipt verifies the receipt in a hello, which it returns or nil, and takes its machine back if a restore has lost the record.
func (h *Hub) readReceipt(ctx context.Context, id string, cert *x509.Certificate, hello *agentv1.Hello) (*raftlogv1.Receipt, error) {
	r, err := h.notary.Verify(hello.GetReceipt(), id, pki.CertFingerprint(cert))
	if err != nil {
		return nil, err
	}
	if command := receipt.TakeBack(h.cfg.State.Read(), r); command != nil {
		if err := h.do(ctx, id, command); err != nil {
			return nil, err
		}
	}
	if s := h.cfg.State.Read(); r != nil && r.GetRestore() != s.RestoreID() && s.KeepsInstance(id) {
		why := cmp.Or(s.UnknownInstance(id).GetObstacle(), "its provider has not listed it")
		return nil, errs.New(errs.Unavailable, "machine %s is not in the restored snapshot, and cannot be taken back yet: %s", id, why).
			WithHint("the machine keeps its configuration and tries again; see `provisionr status`")
	}
	return r, nil
}

// offerReceipt queues the receipt for a session's compiled state, unless the agent has it.
func (h *Hub) offerReceipt(snapshot *state.Snapshot, s *session, m *provisionrv1.Machine) error {
	basis := receiptBasis{m.GetMetadata().GetVersion(), s.compiled.Hash()}
	if basis.hash == s.receiptBasis.hash {
		return nil
	}
	last := s.receipt.Load()
	r, err := h.notary.Issue(snapshot, s.machine, last)
	if err != nil {
		return err
	}
	if r != last && s.keepsReceipts {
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

// receiptBasis is what a receipt was made from. While it stays the same, a pass over many sessions need not make the receipt again.
// The record is compared only after a write to the machine's inputs, because reports and resizes change nothing in it that lasts.
type receiptBasis struct {
	record *provisionrv1.Version
	hash   string
}

// withholds reports whether a session must get no desired state. When that ends, the agent is asked for all its proofs again, because
// those about machines that had no record yet were dropped.
func (s *session) withholds(snapshot *state.Snapshot, m *provisionrv1.Machine) bool {
	before := s.withheld
	if s.withheld = snapshot.KeepsConfiguration(m); before && !s.withheld {
		s.out.add(&agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Verify{Verify: &agentv1.Verify{}}})
	}
	return s.withheld
}

// compareRestored compares the machines that get no desired state with the restored state whenever that changes, until ctx ends.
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
			retry = time.After(retryReports)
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

// compareAll commits what the receipts of such machines show, and reports whether there are any.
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
				return h.do(ctx, s.machine, command)
			}
			command, err := h.notary.Compare(snapshot, s.machine, r, s.cached)
			if command == nil {
				return err
			}
			return h.do(ctx, s.machine, command)
		})
	}
	return waiting, group.Wait()
}
