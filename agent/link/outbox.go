package link

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// reportChanges and reportProofs bound one message: with diffs of at most 4 KiB it stays below 1 MiB.
	reportChanges = 64
	reportProofs  = 512
	// maxChanges and maxProofs bound what waits to be reported; the oldest is dropped beyond. A proof replaces an older
	// one of the same assumption about the same machine.
	maxChanges = 256
	maxProofs  = 4096
)

// Outbox holds reports until a server acknowledges them. One report is in flight at a time. Later ones are merged, keeping the newest
// status, facts and outcome of each proof, and the latest changes. A report that is unacknowledged when its session ends is merged in too.
// An Outbox is safe for concurrent use.
type Outbox struct {
	ready chan struct{}

	mu sync.Mutex
	// status is the newest status, which each new session is sent.
	status *agentv1.Report
	// next is the report to send, or nil. inFlight was sent and is not acknowledged yet.
	next, inFlight *agentv1.Report
	sequence       uint64
	// putCount counts the calls of Put. sentCount is how many of them have been sent in full, and ackedCount how many were
	// acknowledged.
	putCount, sentCount, ackedCount uint64
	acked                           chan struct{}
}

// NewOutbox returns an empty outbox.
func NewOutbox() *Outbox {
	return &Outbox{ready: make(chan struct{}, 1), acked: make(chan struct{})}
}

// Put merges a report into the pending one. Its status replaces the older one. Its sequence is ignored.
func (o *Outbox) Put(r *agentv1.Report) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.putCount++
	o.status = &agentv1.Report{
		DesiredHash: r.DesiredHash, PoolGeneration: r.PoolGeneration, Converged: r.Converged, Message: r.Message, AgentVersion: r.AgentVersion,
		ProvenHash: r.ProvenHash, Interrupts: r.Interrupts, Failed: r.Failed, Failure: r.Failure, StartedServices: r.StartedServices,
		Interruptions: r.Interruptions, Reclaim: r.Reclaim, Copy: r.Copy,
	}
	o.next = merge(o.next, r)
	o.signal()
}

// merge combines two reports; older may be nil.
func merge(older, newer *agentv1.Report) *agentv1.Report {
	m := proto.CloneOf(newer)
	if older == nil {
		return m
	}
	seen := make(map[string]bool, len(m.Proofs))
	for _, p := range m.Proofs {
		seen[p.Machine+" "+p.Assumption] = true
	}
	var proofs []*agentv1.Proof
	for _, p := range older.Proofs {
		if !seen[p.Machine+" "+p.Assumption] {
			proofs = append(proofs, p)
		}
	}
	m.Proofs = last(append(proofs, m.Proofs...), maxProofs)
	m.Changes = last(append(slices.Clip(older.Changes), m.Changes...), maxChanges)
	if m.Facts == nil {
		m.Facts = older.Facts
	}
	return m
}

func last[T any](s []T, n int) []T { return s[max(0, len(s)-n):] }

func (o *Outbox) signal() {
	select {
	case o.ready <- struct{}{}:
	default:
	}
}

// restart requeues the unacknowledged report for a new session. It queues at least the status, because the servers may have lost state that
// they acknowledged earlier.
func (o *Outbox) restart() {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.inFlight != nil && o.next != nil:
		o.next = merge(o.inFlight, o.next)
	case o.inFlight != nil:
		o.next = o.inFlight
	case o.next == nil && o.status != nil:
		o.next = proto.CloneOf(o.status)
	}
	o.inFlight = nil
	if o.next != nil {
		o.signal()
	}
}

// nextReport returns the report to be sent now, or nil.
func (o *Outbox) nextReport() *agentv1.Report {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.inFlight != nil || o.next == nil {
		return nil
	}
	o.sequence++
	o.inFlight, o.next = split(o.next)
	if o.next == nil {
		o.sentCount = o.putCount
	}
	o.inFlight.Sequence = o.sequence
	return o.inFlight
}

// split returns the oldest part of a report that fits one message, and the rest or nil.
func split(r *agentv1.Report) (first, rest *agentv1.Report) {
	if len(r.Changes) <= reportChanges && len(r.Proofs) <= reportProofs {
		return r, nil
	}
	first, rest = proto.CloneOf(r), r
	c, p := min(len(r.Changes), reportChanges), min(len(r.Proofs), reportProofs)
	first.Changes, first.Proofs = first.Changes[:c], first.Proofs[:p]
	rest.Changes, rest.Proofs = rest.Changes[c:], rest.Proofs[p:]
	return first, rest
}

// ack records a server's acknowledgement.
func (o *Outbox) ack(sequence uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.inFlight == nil || o.inFlight.Sequence != sequence {
		return
	}
	o.inFlight, o.ackedCount = nil, o.sentCount
	close(o.acked)
	o.acked = make(chan struct{})
	if o.next != nil {
		o.signal()
	}
}

// Flush waits until everything that was put before is acknowledged.
func (o *Outbox) Flush(ctx context.Context) error {
	o.mu.Lock()
	want := o.putCount
	o.mu.Unlock()
	for {
		o.mu.Lock()
		done, acked := o.ackedCount >= want, o.acked
		o.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-acked:
		}
	}
}
