package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// attempts bounds how often a target is tried for one notice, retryAfter is the first wait between them, which doubles.
	attempts   = 5
	retryAfter = 10 * time.Second
	// sendTimeout bounds one attempt.
	sendTimeout = 15 * time.Second
	// checkInterval is the least time between two checks of the state.
	checkInterval = time.Second
)

// Reasons of the events.
const (
	sent   = "NoticeSent"
	failed = "NoticeFailed"
)

// Notice is one notification.
type Notice struct {
	Cluster, Pool string
	Generation    uint64
	// State is halted or waiting for a rollout, and silent for machines.
	State  string
	Reason string
	// Next says what happens by itself; Remedies are commands with their effects.
	Next     string
	Remedies []*provisionrv1.Remedy
	// Subject and Message replace the fields above, except Cluster, in a notice that is not about a rollout.
	Subject, Message string
}

// Text renders the notice for people.
func (n Notice) Text() string {
	if n.Message != "" {
		return n.Cluster + ": " + strings.TrimSpace(n.Message) + "\n"
	}
	var b strings.Builder
	if n.State == silent {
		fmt.Fprintf(&b, "%s: in pool %s, %s\n", n.Cluster, n.Pool, n.Reason)
	} else {
		fmt.Fprintf(&b, "%s: generation %d of pool %s is %s: %s\n", n.Cluster, n.Generation, n.Pool, n.State, n.Reason)
	}
	if n.Next != "" {
		fmt.Fprintf(&b, "next: %s\n", n.Next)
	}
	for _, r := range n.Remedies {
		fmt.Fprintf(&b, "%s   # %s\n", r.GetCommand(), r.GetEffect())
	}
	return b.String()
}

// Target receives notices.
type Target interface {
	Send(ctx context.Context, n Notice) error
	// String names the target without its credentials.
	String() string
}

// Config of a Notifier. All fields are required.
type Config struct {
	Store *state.Store
	// Target has a Notifier of its own, so that a slow target does not delay others.
	Target Target
	// Rollouts returns the rollout status of every pool.
	Rollouts func(*state.Snapshot) []*provisionrv1.RolloutStatus
	// Commit applies a command.
	Commit func(ctx context.Context, command *raftlogv1.Command) error
	Logger *slog.Logger
}

// Notifier notifies one target of rollouts and silent machines that need a person.
type Notifier struct {
	config Config
	// told holds the latest notice about silent machines of each pool.
	told map[string]told
}

// New makes a Notifier.
func New(c Config) *Notifier { return &Notifier{config: c, told: map[string]told{}} }

// Run sends notices until ctx ends. Only the leader may call it.
func (n *Notifier) Run(ctx context.Context) error {
	for {
		changed := n.config.Store.Watch(state.TablePools, state.TableMachines)
		snapshot := n.config.Store.Read()
		for _, r := range n.config.Rollouts(snapshot) {
			if needsPerson(r) {
				n.notify(ctx, snapshot, r)
			}
		}
		n.notifySilence(ctx, snapshot)
		select {
		case <-changed:
		case <-time.After(quietFor):
		case <-ctx.Done():
			return ctx.Err()
		}
		select {
		case <-time.After(checkInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// needsPerson reports whether a rollout has stopped for a decision. A manual pause does not count.
func needsPerson(r *provisionrv1.RolloutStatus) bool {
	return r.GetState() == "halted" || r.GetState() == "waiting" && r.GetAsks()
}

// notify sends the notice for a rollout, unless that was already done.
func (n *Notifier) notify(ctx context.Context, snapshot *state.Snapshot, r *provisionrv1.RolloutStatus) {
	key := fmt.Sprintf("generation %d is %s", r.GetGeneration(), r.GetState())
	if !n.notified(snapshot, r.GetPool(), key, r.GetStateSince().AsTime()) {
		n.send(ctx, snapshot, key, Notice{
			Pool: r.GetPool(), Generation: r.GetGeneration(), State: r.GetState(), Reason: r.GetReason(), Next: r.GetNext(), Remedies: r.GetRemedies(),
		})
	}
}

// send delivers a notice, and records that in an event under a key.
func (n *Notifier) send(ctx context.Context, snapshot *state.Snapshot, key string, notice Notice) {
	t, reason := n.config.Target, sent
	notice.Cluster = cmp.Or(snapshot.Cluster().GetName(), "provisionr")
	err := deliver(ctx, t, notice)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		reason = failed
		n.config.Logger.Warn("cannot send a notification", "target", t.String(), "pool", notice.Pool, "err", err)
	}
	err = n.config.Commit(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{RecordEvent: &raftlogv1.RecordEvent{
		Event: &provisionrv1.Event{Reason: reason, Message: n.message(key), Warning: reason == failed, Pool: notice.Pool},
	}}})
	if err != nil && ctx.Err() == nil {
		n.config.Logger.Warn("cannot record a notification; it may be sent again", "target", t.String(), "err", err)
	}
}

func (n *Notifier) message(key string) string { return n.config.Target.String() + ": " + key }

// notified reports whether the notice with a key was sent, or given up, since a time.
func (n *Notifier) notified(snapshot *state.Snapshot, pool, key string, since time.Time) bool {
	message := n.message(key)
	for e := range snapshot.Events(0) {
		if e.GetPool() == pool && (e.GetReason() == sent || e.GetReason() == failed) && e.GetMessage() == message && !e.GetTime().AsTime().Before(since) {
			return true
		}
	}
	return false
}

// Broadcast sends a notice to all targets concurrently, with retries, and returns the errors of those that never accepted it.
func Broadcast(ctx context.Context, targets []Target, n Notice) error {
	failures := make([]error, len(targets))
	var sending sync.WaitGroup
	for i, t := range targets {
		sending.Go(func() { failures[i] = deliver(ctx, t, n) })
	}
	sending.Wait()
	return errors.Join(failures...)
}

func deliver(ctx context.Context, t Target, n Notice) error {
	var err error
	wait := retryAfter
	for i := range attempts {
		if i > 0 {
			select {
			case <-time.After(wait):
				wait *= 2
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		limited, cancel := context.WithTimeout(ctx, sendTimeout)
		err = t.Send(limited, n)
		cancel()
		if err == nil {
			return nil
		}
	}
	return err
}
