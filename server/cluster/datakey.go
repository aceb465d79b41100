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

// dataKey ensures that the data key is wrapped for exactly the members of the Raft configuration. A restore leaves servers that joined
// after the snapshot without the key and brings back a key that removed servers hold; a rotation may also have been interrupted. It
// acts on the current state, not on events.
//
// Members that have the key act in turn: the leader first, then the others by name, each after a longer wait. If two act at once, the
// second change is rejected.
type dataKey struct {
	self   string
	store  *state.Store
	raft   keyRaft
	ca     keyHolder
	caller *provisionrv1.Caller
	log    *slog.Logger

	// faults were last seen in row, and due is when this member acts on them. Without faults all are zero.
	faults string
	row    *raftlogv1.SealedKey
	due    time.Time
	pause  time.Duration
	// logged is the last message logged; reported is set once the fault's single event has been recorded.
	logged   string
	reported bool
}

// keyRaft is the part of consensus that dataKey uses.
type keyRaft interface {
	// Servers are the names of the Raft configuration.
	Servers() []string
	Leader() string
	proposer
}

// keyHolder wraps and rotates the data key.
type keyHolder interface {
	Admit(member string, sealingKey []byte) (*raftlogv1.Command, error)
	Evict(member string) ([]*raftlogv1.Command, error)
}

// keyFaults describes faults in the distribution of the data key.
type keyFaults struct {
	// lacking are members without the key, strangers are non-members with it, able are members with it. All are sorted.
	lacking, strangers, able []string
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
			f.strangers = append(f.strangers, name)
		}
	}
	for _, name := range servers {
		switch {
		case s.Member(name) == nil: // it is about to be removed
		case key.GetWrapped()[name] == nil:
			f.lacking = append(f.lacking, name)
		default:
			f.able = append(f.able, name)
		}
	}
	slices.Sort(f.lacking)
	slices.Sort(f.strangers)
	slices.Sort(f.able)
	return f
}

// String is empty if there is no fault.
func (f keyFaults) String() string {
	var all []string
	if len(f.lacking) > 0 {
		all = append(all, "the data key is not wrapped for "+strings.Join(f.lacking, ", "))
	}
	if len(f.strangers) > 0 {
		all = append(all, "the data key is known to "+strings.Join(f.strangers, ", ")+", which is not a member")
	}
	if f.unfinished {
		all = append(all, "a rotation of the data key was interrupted")
	}
	return strings.Join(all, "; ")
}

// turn is how many others act before a member, or -1 if it cannot.
func (f keyFaults) turn(self, leader string) int {
	at := slices.Index(f.able, self)
	if at < 0 || self == leader {
		return min(at, 0)
	}
	if slices.Index(f.able, leader) > at {
		at++
	}
	return at
}

// run acts until ctx ends.
func (k *dataKey) run(ctx context.Context) error {
	return follow(ctx, k.store, k.step, state.TableMembers, state.TableCluster)
}

// step repairs faults that are due. It returns the time until the next check, or 0 to wait for a change of the state.
func (k *dataKey) step(ctx context.Context) time.Duration {
	s := k.store.Read()
	f := faultsOf(s, k.raft.Servers())
	text := f.String()
	if text == "" {
		k.faults, k.row, k.due, k.pause, k.logged, k.reported = "", nil, time.Time{}, 0, "", false
		return 0
	}
	turn := f.turn(k.self, k.raft.Leader())
	if text != k.faults || s.SealedKey() != k.row {
		k.pause = max(k.pause, keyGrace)
		k.faults, k.row, k.due = text, s.SealedKey(), time.Now().Add(k.pause*time.Duration(1+max(turn, 0)))
	}
	if wait := time.Until(k.due); wait > 0 {
		return wait
	}
	if turn < 0 {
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
func (k *dataKey) reportWaiting(ctx context.Context, f keyFaults) {
	switch {
	case len(f.able) == 0 && k.raft.Leader() == k.self:
		k.warn(ctx, "no server has the data key: none can open the cluster's secrets; restore a snapshot that one of them can open", true)
	case len(f.able) > 0 && slices.Contains(f.lacking, k.self):
		k.warn(ctx, "this server cannot open the cluster's secrets: it waits for one of "+strings.Join(f.able, ", ")+" to wrap the data key for it", false)
	}
}

// repair completes an unfinished rotation, or replaces a data key that a non-member has. Otherwise it wraps the key for members that
// lack it.
func (k *dataKey) repair(ctx context.Context, f keyFaults) error {
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	if len(f.strangers) > 0 || f.unfinished {
		commands, err := k.ca.Evict("")
		if err != nil {
			return err
		}
		for _, cmd := range commands {
			if err := k.do(ctx, cmd); err != nil {
				return err
			}
		}
		k.record(ctx, &provisionrv1.Event{Reason: "DataKeyReplaced", Message: "server " + k.self + " replaced the data key: " + f.String()})
		return nil
	}
	var failed error
	for _, name := range f.lacking {
		// A failure for one member must not block the others.
		if err := k.wrap(ctx, name); err != nil {
			failed = err
			continue
		}
		k.record(ctx, &provisionrv1.Event{Reason: "DataKeyWrapped", Message: "server " + k.self + " wrapped the data key for server " + name + ", which had none"})
	}
	return failed
}

func (k *dataKey) wrap(ctx context.Context, name string) error {
	cmd, err := k.ca.Admit(name, k.store.Read().Member(name).GetSealingKey())
	if err != nil {
		return err
	}
	return k.do(ctx, cmd)
}

func (k *dataKey) do(ctx context.Context, cmd *raftlogv1.Command) error {
	_, err := k.raft.Do(ctx, k.caller, rand.Text(), cmd)
	return err
}

// warn logs the message when it changes. If event is set, it also records an event, once until the fault clears.
func (k *dataKey) warn(ctx context.Context, message string, event bool) {
	if message != k.logged {
		k.logged = message
		k.log.Warn("the cluster's secrets cannot be opened everywhere", "reason", message)
	}
	if event && !k.reported {
		k.reported = true
		k.record(ctx, &provisionrv1.Event{Reason: "DataKeyFault", Warning: true, Message: message})
	}
}

func (k *dataKey) record(ctx context.Context, e *provisionrv1.Event) {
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
