package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// keyGrace is how long a data key fault must persist before a member acts. Joins and removals take several commands, and their
	// intermediate states are not faults.
	keyGrace = 2 * time.Second
	// maxKeyPause bounds the pause between two attempts, which doubles from keyGrace.
	maxKeyPause = 5 * time.Minute
	// keyTimeout bounds one attempt: a cluster of many secrets takes many commands.
	keyTimeout = time.Minute
	// reportTimeout bounds the commit of an event.
	reportTimeout = 10 * time.Second
)

// dataKeyRepairer ensures that exactly the members of the Raft configuration can use the data key. That key encrypts the cluster's
// secrets, and is stored wrapped (encrypted) separately for each member. After a restore, servers that joined after the snapshot lack
// the key, and removed servers know it. A rotation may also have been interrupted. The repairer acts on the current state, not on
// events.
//
// Members that have the key act one after another: the leader first, then the others by name, each after a longer wait. If two act at
// once, the second change is rejected.
type dataKeyRepairer struct {
	self   string
	store  *state.Store
	raft   keyRaft
	ca     keyHolder
	caller *provisionrv1.Caller
	log    *slog.Logger

	// faults describes the faults last seen, row is the key's record at that time, due is when this member will repair them, and pause
	// is the backoff. Without faults all are zero.
	faults string
	row    *raftlogv1.SealedKey
	due    time.Time
	pause  time.Duration
	// logged is the last message logged; reported is set once the fault's single event has been recorded.
	logged   string
	reported bool
}

// keyRaft is the part of consensus that dataKeyRepairer uses.
type keyRaft interface {
	// Servers are the names of the Raft configuration.
	Servers() []string
	Leader() string
	proposer
}

// keyHolder wraps and rotates the data key.
type keyHolder interface {
	// Admit returns the command that wraps the data key with a member's public key.
	Admit(member string, sealingKey []byte) (*raftlogv1.Command, error)
	// Evict returns the commands that replace the data key with one that only the members other than the named one can unwrap.
	Evict(member string) ([]*raftlogv1.Command, error)
}

// keyFaults describes faults in the distribution of the data key.
type keyFaults struct {
	// lacking lists the members without the key, nonMembers the other servers that have it, and holders the members that have it. All
	// are sorted.
	lacking, nonMembers, holders []string
	// unfinished means that a rotation was interrupted: the old key still opens data that has not been resealed.
	unfinished bool
}

func faultsOf(s *state.Snapshot, servers []string) (f keyFaults) {
	key := s.SealedKey()
	if key == nil {
		return f
	}
	f.unfinished = key.GetNewest() != key.GetOldest()
	for name := range key.GetWrapped() {
		if s.Member(name) == nil {
			f.nonMembers = append(f.nonMembers, name)
		}
	}
	for _, name := range servers {
		switch {
		case s.Member(name) == nil: // it is about to be removed
		case key.GetWrapped()[name] == nil:
			f.lacking = append(f.lacking, name)
		default:
			f.holders = append(f.holders, name)
		}
	}
	slices.Sort(f.lacking)
	slices.Sort(f.nonMembers)
	slices.Sort(f.holders)
	return f
}

// String is empty if there is no fault.
func (f keyFaults) String() string {
	var all []string
	if len(f.lacking) > 0 {
		all = append(all, "the data key is not wrapped for "+strings.Join(f.lacking, ", "))
	}
	if len(f.nonMembers) > 0 {
		all = append(all, "the data key is known to "+strings.Join(f.nonMembers, ", ")+", which is not a member")
	}
	if f.unfinished {
		all = append(all, "a rotation of the data key was interrupted")
	}
	return strings.Join(all, "; ")
}

// position returns how many other members try the repair before self, or -1 if self lacks the key. With the holders a, b and c and the
// leader b, the order is b, a, c.
func (f keyFaults) position(self, leader string) int {
	at := slices.Index(f.holders, self)
	if at < 0 || self == leader {
		return min(at, 0)
	}
	if slices.Index(f.holders, leader) > at {
		at++
	}
	return at
}

// run acts until ctx ends.
func (k *dataKeyRepairer) run(ctx context.Context) error {
	return runOnChange(ctx, k.store, k.step, state.TableMembers, state.TableCluster)
}

// step repairs faults that are due. It returns the time until the next check, or 0 to wait for a change of the state.
func (k *dataKeyRepairer) step(ctx context.Context) time.Duration {
	s := k.store.Read()
	f := faultsOf(s, k.raft.Servers())
	text := f.String()
	if text == "" {
		k.faults, k.row = "", nil
		k.due, k.pause = time.Time{}, 0
		k.logged, k.reported = "", false
		return 0
	}
	position := f.position(k.self, k.raft.Leader())
	if text != k.faults || s.SealedKey() != k.row {
		k.pause = max(k.pause, keyGrace)
		k.faults, k.row = text, s.SealedKey()
		k.due = time.Now().Add(k.pause * time.Duration(1+max(position, 0)))
	}
	if wait := time.Until(k.due); wait > 0 {
		return wait
	}
	if position < 0 {
		k.reportWaiting(ctx, f)
	} else if err := k.repair(ctx, f); err == nil {
		return keyGrace
	} else if ctx.Err() == nil && !errs.Is(err, errs.Conflict) { // A conflict means that another member is changing the key.
		k.warn(ctx, fmt.Sprintf("%s: server %s cannot repair it: %v", text, k.self, err), true)
	}
	k.pause = min(2*k.pause, maxKeyPause)
	k.due = time.Now().Add(k.pause)
	return k.pause
}

// reportWaiting warns that this member waits for the key or, on the leader, that no member has it.
func (k *dataKeyRepairer) reportWaiting(ctx context.Context, f keyFaults) {
	switch {
	case len(f.holders) == 0 && k.raft.Leader() == k.self:
		k.warn(ctx, "no server has the data key: none can open the cluster's secrets; restore a snapshot that one of them can open", true)
	case len(f.holders) > 0 && slices.Contains(f.lacking, k.self):
		k.warn(ctx, "this server cannot open the cluster's secrets: it waits for one of "+strings.Join(f.holders, ", ")+
			" to wrap the data key for it", false)
	}
}

// repair completes an unfinished rotation, or replaces a data key that a non-member has. Otherwise it wraps the key for members that
// lack it.
func (k *dataKeyRepairer) repair(ctx context.Context, f keyFaults) error {
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	if len(f.nonMembers) > 0 || f.unfinished {
		commands, err := k.ca.Evict("")
		if err != nil {
			return err
		}
		for _, cmd := range commands {
			if err := k.do(ctx, cmd); err != nil {
				return err
			}
		}
		k.record(ctx, event.DataKeyReplaced.New("server "+k.self+" replaced the data key: "+f.String()))
		return nil
	}
	var failed error
	for _, name := range f.lacking {
		// A failure for one member must not block the others.
		if err := k.wrap(ctx, name); err != nil {
			failed = err
			continue
		}
		k.record(ctx, event.DataKeyWrapped.New("server "+k.self+" wrapped the data key for server "+name+", which had none"))
	}
	return failed
}

func (k *dataKeyRepairer) wrap(ctx context.Context, name string) error {
	cmd, err := k.ca.Admit(name, k.store.Read().Member(name).GetSealingKey())
	if err != nil {
		return err
	}
	return k.do(ctx, cmd)
}

func (k *dataKeyRepairer) do(ctx context.Context, cmd *raftlogv1.Command) error {
	_, err := k.raft.Do(ctx, k.caller, rand.Text(), cmd)
	return err
}

// warn logs the message when it changes. If report is set, it also records an event, once until the fault clears.
func (k *dataKeyRepairer) warn(ctx context.Context, message string, report bool) {
	if message != k.logged {
		k.logged = message
		k.log.Warn("the cluster's secrets cannot be opened everywhere", "reason", message)
	}
	if report && !k.reported {
		k.reported = true
		k.record(ctx, event.DataKeyFault.New(message))
	}
}

func (k *dataKeyRepairer) record(ctx context.Context, e *provisionrv1.Event) {
	if !e.GetWarning() {
		k.log.Info("the data key was repaired", "event", e.GetReason(), "message", e.GetMessage())
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	err := k.do(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{RecordEvent: &raftlogv1.RecordEvent{Event: e}}})
	if err != nil && ctx.Err() == nil {
		k.log.Warn("cannot record an event", "err", err)
	}
}
