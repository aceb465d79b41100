package consensus

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// overlap lets a leader fsync a log entry in the background while it sends the entry to the followers (Raft dissertation, section
// 10.2.1), so a commit waits for one disk sync instead of two in a row. The Raft library assumes that the entry is durable as soon as
// it is stored. To make that assumption safe, the transport (relay) and the logStore call wait before they:
//
//   - give Raft a follower's response, which could commit the entry;
//
//   - give Raft another leader's request, because the response could claim that this member has the entry;
//
//   - write anything else to the log, including a configuration that leaves the leader as the only voter.
type overlap struct {
	// allowed reports whether this member leads and cannot commit alone. If it is nil, no sync is overlapped.
	allowed func() bool
	// fatal stops the member when a sync fails after its write has taken effect, which Raft cannot take back.
	fatal  func(error)
	latest atomic.Pointer[backgroundSync]
}

type backgroundSync struct {
	done chan struct{}
	err  error
}

// run calls sync to make new entries durable, in the background if that is safe.
func (o *overlap) run(entries []*raft.Log, sync func() error) error {
	if o.allowed == nil || !o.allowed() || slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand }) {
		return sync()
	}
	s := &backgroundSync{done: make(chan struct{})}
	o.latest.Store(s)
	go func() {
		defer close(s.done)
		if err := sync(); err != nil {
			s.err = diskError("sync the Raft log", err)
			o.fatal(s.err)
		}
	}()
	return nil
}

// abandon stops the member and makes every later wait fail. It returns the cause.
func (o *overlap) abandon(cause error) error {
	s := &backgroundSync{done: make(chan struct{}), err: cause}
	close(s.done)
	o.latest.Store(s)
	o.fatal(cause)
	return cause
}

// wait returns when all entries that were stored before the call are durable. Once a sync has failed, it always fails.
func (o *overlap) wait() error {
	s := o.latest.Load()
	if s == nil {
		return nil
	}
	<-s.done
	return s.err
}

func (n *Node) needsFollowers() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader && !n.alone()
}
