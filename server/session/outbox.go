package session

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/desired"
)

// Limits of one agent's queues. Desired state and trust are not queued, because only the newest matters.
const (
	maxQueued = 256
	maxWanted = 8192
	// maxMessage is the largest message from an agent, in bytes.
	maxMessage = 4 << 20
)

// outbox holds the pending messages for one agent. Adding never blocks; an overflow fails the session.
type outbox struct {
	mu sync.Mutex
	// wake needs only one slot, because the sender drains all queues when it wakes.
	wake    chan struct{}
	queue   []*agentv1.ServerMessage
	desired *agentv1.Desired
	trust   *agentv1.Trust
	wanted  [][]byte
	// offered is the newest desired state, which components are taken from; sentTrust is the trust last sent to the agent.
	offered   *desired.State
	sentTrust *agentv1.Trust
	err       error
}

func newOutbox() outbox { return outbox{wake: make(chan struct{}, 1)} }

// fail ends the sender with the first error that it is called with.
func (o *outbox) fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.err = err
	}
	wake(o.wake)
}

// add queues a message.
func (o *outbox) add(m *agentv1.ServerMessage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w := m.GetWelcome(); w != nil {
		o.sentTrust = w.GetTrust()
	}
	if len(o.queue) >= maxQueued {
		o.err = slow()
	} else {
		o.queue = append(o.queue, m)
	}
	wake(o.wake)
}

func slow() error {
	return errs.New(errs.Exhausted, "the agent does not read what it is sent").WithHint("it may reconnect")
}

// offer queues a desired state if its components or its Wait flag have changed.
func (o *outbox) offer(c *desired.State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.offered != nil && o.offered.Equal(c) {
		return
	}
	o.offered, o.desired = c, c.Desired
	wake(o.wake)
}

// offerTrust queues the trust if its roots or endpoints have changed.
func (o *outbox) offerTrust(t *agentv1.Trust) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if sameTrust(o.sentTrust, t) {
		return
	}
	o.sentTrust, o.trust = t, t
	wake(o.wake)
}

func sameTrust(a, b *agentv1.Trust) bool {
	return a != nil && b != nil && bytes.Equal(a.Roots, b.Roots) && slices.Equal(a.Endpoints, b.Endpoints)
}

// want queues components, by hash.
func (o *outbox) want(hashes [][]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.wanted)+len(hashes) > maxWanted {
		o.err = slow()
	} else {
		o.wanted = append(o.wanted, hashes...)
	}
	wake(o.wake)
}

// next returns the next message, or nil. It skips components of superseded states, since the agent is about to receive the newest one.
func (o *outbox) next() (*agentv1.ServerMessage, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.err != nil:
		return nil, o.err
	case len(o.queue) > 0:
		m := o.queue[0]
		o.queue[0], o.queue = nil, o.queue[1:]
		return m, nil
	case o.trust != nil:
		m := &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Trust{Trust: o.trust}}
		o.trust = nil
		return m, nil
	case o.desired != nil:
		m := &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Desired{Desired: o.desired}}
		o.desired = nil
		return m, nil
	}
	for len(o.wanted) > 0 {
		hash := o.wanted[0]
		o.wanted = o.wanted[1:]
		if o.offered == nil {
			continue
		}
		if body, ok := o.offered.Body(hash); ok {
			return &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Component{Component: &agentv1.Component{Hash: hash, Body: body}}}, nil
		}
	}
	o.queue, o.wanted = nil, nil
	return nil, nil
}

// sink is the sending half of a stream.
type sink interface {
	Send(*agentv1.ServerMessage) error
}

// send writes the outbox to the stream until either fails. A write that blocks longer than timeout ends the session.
func (s *session) send(stream sink, timeout time.Duration) error {
	stalled := time.AfterFunc(time.Hour, func() { s.end(slow()) })
	defer stalled.Stop()
	stalled.Stop()
	for {
		m, err := s.out.next()
		if err != nil {
			return err
		}
		if m == nil {
			<-s.out.wake
			continue
		}
		stalled.Reset(timeout)
		if err := stream.Send(m); err != nil {
			return err
		}
		stalled.Stop()
	}
}
