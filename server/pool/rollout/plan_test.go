package rollout_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state/poolview"
)

var now = time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC) // a Monday

// healthyPool returns a pool of n healthy machines on generation 1, with a generation 2 that has not been released yet.
func healthyPool(n int) rollout.Pool {
	p := rollout.Pool{Name: "zk", Generation: 2, Settled: 1, Size: uint32(n), Members: uint32(n), MaxUnavailable: 1}
	for i := range n {
		p.Slots = append(p.Slots, rollout.Slot{
			Machine: fmt.Sprintf("m-%d", i+1), AtRest: true, Reported: now.Add(-time.Hour),
			Slot: poolview.Slot{
				Name: fmt.Sprintf("zk-%d", i+1), Index: uint32(i + 1), Member: true, Served: true, Needed: true, Ready: true,
				Wanted: 1, Proven: 1, ProvenAt: now.Add(-time.Hour),
			},
		})
	}
	return p
}

const (
	step      = provisionrv1.FailureKind_FAILURE_KIND_STEP
	crashLoop = provisionrv1.FailureKind_FAILURE_KIND_CRASH_LOOP
	check     = provisionrv1.FailureKind_FAILURE_KIND_CHECK
	proof     = provisionrv1.FailureKind_FAILURE_KIND_PROOF
)

// fail takes a machine down, with the generation that it should have.
func fail(s *rollout.Slot, kind provisionrv1.FailureKind, cause string, since time.Time) {
	s.Ready, s.AtRest, s.Down = false, false, true
	s.Failure = &provisionrv1.Failure{Kind: kind, Cause: cause, Since: timestamppb.New(since), Generation: s.Wanted}
}

func steps(p rollout.Plan) string {
	var out []string
	for _, s := range p.Steps {
		switch {
		case s.Machine != "":
			out = append(out, string(s.Op)+" "+s.Machine)
		case len(s.Machines) > 0:
			out = append(out, string(s.Op)+" "+strings.Join(s.Machines, "+"))
		case s.Op == rollout.Resize:
			out = append(out, fmt.Sprintf("resize %d", s.Members))
		default:
			out = append(out, string(s.Op))
		}
	}
	return strings.Join(out, ", ")
}

// TestPlan edits a healthy pool and checks the planned steps (want) and the reason for waiting (waits). "release m-1" gives that
// machine the new generation, "release" gives it to all, "begin" and "end" delimit an interruption, and "ask" runs the health checks.
func TestPlan(t *testing.T) {
	restart := rollout.Want{Kind: rollout.InPlace, Reason: "restart zookeeper.service"}
	// released gives generation 2 to machine i, and proven also has it pass its checks. settled gives generation 2 to all machines. A
	// turn is a machine's permission to interrupt its services.
	released := func(p *rollout.Pool, i int) { p.Slots[i].Wanted = 2 }
	proven := func(p *rollout.Pool, i int) {
		p.Slots[i].Wanted, p.Slots[i].Proven, p.Slots[i].ProvenAt = 2, 2, now.Add(-time.Second)
	}
	settled := func(p *rollout.Pool) {
		p.Settled = 2
		for i := range p.Slots {
			released(p, i)
		}
	}
	for _, tt := range []struct {
		name, want, waits string
		size              int
		change            func(*rollout.Pool)
	}{
		{name: "one machine tries it", want: "release m-1"},
		{name: "the others wait for it", change: func(p *rollout.Pool) { released(p, 0) }},
		{name: "a machine in audit mode does not block a wave", want: "release", change: func(p *rollout.Pool) {
			proven(p, 0)
			released(p, 1)
			s := &p.Slots[1]
			s.Served, s.Ready, s.AtRest, s.Failure = false, false, false, &provisionrv1.Failure{Subject: findings.AuditSubject}
		}},
		{name: "then all get it", want: "release", change: func(p *rollout.Pool) { proven(p, 0) }},
		{name: "where nothing serves all get it", want: "release", change: func(p *rollout.Pool) {
			for i := range p.Slots {
				p.Slots[i].Served = false
			}
		}},
		{name: "waves", size: 10, want: "release m-2+m-3", change: func(p *rollout.Pool) {
			p.Policy = &provisionrv1.RolloutPolicy{Waves: []string{"1", "20%"}}
			proven(p, 0)
		}},
		{name: "waits for approval", waits: "generation 2 needs approval to continue: `provisionr rollout resume zk`", change: func(p *rollout.Pool) {
			p.Policy = &provisionrv1.RolloutPolicy{Pause: true}
			proven(p, 0)
		}},
		{name: "approved", want: "release", change: func(p *rollout.Pool) {
			p.Policy, p.Approved = &provisionrv1.RolloutPolicy{Pause: true}, true
			proven(p, 0)
		}},
		{name: "soak", waits: "the machines that have generation 2 must stay healthy for 1m0s", change: func(p *rollout.Pool) {
			p.Policy = &provisionrv1.RolloutPolicy{HealthyFor: durationpb.New(time.Minute)}
			proven(p, 0)
		}},
		{
			name: "a recovery starts the soak again", waits: "the machines that have generation 2 must stay healthy for 1m0s",
			change: func(p *rollout.Pool) {
				p.Policy = &provisionrv1.RolloutPolicy{HealthyFor: durationpb.New(time.Minute)}
				proven(p, 0)
				p.Slots[0].ProvenAt = now.Add(-time.Hour)
				p.Slots[0].Holder = &provisionrv1.Machine{Status: &provisionrv1.MachineStatus{Since: timestamppb.New(now)}}
			},
		},
		{name: "checks from before the change release nothing", want: "ask", change: func(p *rollout.Pool) {
			proven(p, 0)
			p.Slots[0].Reported = now.Add(-time.Second)
			p.HasChecks, p.Health = true, rollout.Health{At: now.Add(-2 * time.Second)}
		}},
		{name: "one turn at a time", want: "begin m-1", change: func(p *rollout.Pool) {
			settled(p)
			for i := range p.Slots {
				p.Slots[i].AtRest, p.Slots[i].Want = false, restart
			}
		}},
		{name: "the leader of the ensemble last", want: "begin m-2", change: func(p *rollout.Pool) {
			settled(p)
			p.HasChecks, p.Health = true, rollout.Health{At: now.Add(-time.Second), Last: map[string]bool{"m-1": true}}
			for i := range p.Slots {
				p.Slots[i].AtRest, p.Slots[i].Want = false, restart
			}
		}},
		{name: "slow check results are still valid", want: "begin m-2", change: func(p *rollout.Pool) {
			settled(p)
			p.HasChecks, p.Health = true, rollout.Health{At: now.Add(-time.Minute), Took: 55 * time.Second, Last: map[string]bool{"m-1": true}}
			for i := range p.Slots {
				p.Slots[i].AtRest, p.Slots[i].Want = false, restart
			}
		}},
		{name: "no turn while another is down", waits: "zk-3 does not serve (its disk is full), and safety.maxUnavailable is 1", change: func(p *rollout.Pool) {
			settled(p)
			p.Slots[0].AtRest, p.Slots[0].Want = false, restart
			fail(&p.Slots[2], step, "its disk is full", now)
		}},
		{name: "a failing machine goes first", want: "begin m-3", waits: "zk-3 does not serve (bad file), and safety.maxUnavailable is 1", change: func(p *rollout.Pool) {
			settled(p)
			p.Slots[0].AtRest, p.Slots[0].Want = false, restart
			fail(&p.Slots[2], step, "bad file", now)
			p.Slots[2].Want = restart
		}},
		{name: "what fails gets the newest, in spite of the pool's checks", want: "release m-3", change: func(p *rollout.Pool) {
			fail(&p.Slots[2], step, "bad file", now)
			p.Since = now
			p.HasChecks, p.Health = true, rollout.Health{At: now, Why: "no leader"}
		}},
		{name: "a trial that fails", want: "halt", change: func(p *rollout.Pool) {
			released(p, 0)
			fail(&p.Slots[0], step, "it does not start", now.Add(-time.Minute))
		}},
		{name: "a crash loop halts at once", want: "halt", change: func(p *rollout.Pool) {
			released(p, 0)
			fail(&p.Slots[0], crashLoop, "crash loop", now)
		}},
		{name: "but not one that the generation is to correct", change: func(p *rollout.Pool) {
			released(p, 0)
			p.Since = now.Add(-time.Second)
			fail(&p.Slots[0], crashLoop, "crash loop", now.Add(-time.Minute))
		}},
		{name: "a check has until the deadline", change: func(p *rollout.Pool) {
			released(p, 0)
			fail(&p.Slots[0], check, "refused", now.Add(-15*time.Minute))
			p.Slots[0].Turn = &provisionrv1.Turn{Deadline: timestamppb.New(now.Add(time.Second))}
		}},
		{name: "so has a proof while the agent is at work", change: func(p *rollout.Pool) {
			fail(&p.Slots[0], proof, "not installed", now.Add(-time.Minute))
			released(p, 0)
		}},
		{name: "a machine that is watched misses no deadline", waits: "zk-1 is watched for 10s after it started a service", change: func(p *rollout.Pool) {
			released(p, 0)
			p.Slots[0].AtRest, p.Slots[0].WatchedUntil = false, now.Add(time.Second)
			p.Slots[0].Turn = &provisionrv1.Turn{Deadline: timestamppb.New(now)}
		}},
		{name: "a failure soon after a turn halts", want: "halt", change: func(p *rollout.Pool) {
			settled(p)
			proven(p, 0)
			p.Slots[0].Restarted = true
			fail(&p.Slots[0], crashLoop, "crash loop", now)
		}},
		{name: "not if the machine was left as it was", change: func(p *rollout.Pool) {
			settled(p)
			proven(p, 0)
			fail(&p.Slots[0], crashLoop, "crash loop", now)
		}},
		{name: "a failure long after blocks the next wave", waits: "zk-1 has generation 2, and must be ready again before others get it", change: func(p *rollout.Pool) {
			proven(p, 0)
			p.Slots[0].ProvenAt = now.Add(-time.Hour)
			fail(&p.Slots[0], crashLoop, "crash loop", now)
		}},
		{name: "a correction has its time too", change: func(p *rollout.Pool) {
			released(p, 0)
			p.Since = now.Add(-time.Second)
			fail(&p.Slots[0], step, "it does not start", now.Add(-time.Hour))
			p.Slots[0].BehindSince = now.Add(-time.Hour)
			p.Slots[0].Turn = &provisionrv1.Turn{Reason: "restart", Deadline: timestamppb.New(now.Add(-time.Minute))}
		}},
		{name: "undone by itself", want: "undo", change: func(p *rollout.Pool) {
			p.Undo = true
			released(p, 0)
			fail(&p.Slots[0], step, "it does not start", now.Add(-time.Minute))
		}},
		{name: "halted", change: func(p *rollout.Pool) {
			proven(p, 0)
			p.Halted = "zk-1 fails with it"
		}},
		{name: "a turn that takes too long", want: "halt", change: func(p *rollout.Pool) {
			settled(p)
			p.Slots[0].AtRest, p.Slots[0].Turn = false, &provisionrv1.Turn{Reason: "x", Deadline: timestamppb.New(now)}
		}},
		{name: "a turn ends when the pool is healthy", want: "ask", change: func(p *rollout.Pool) {
			p.Settled, p.Generation, p.Done, p.HasChecks = 1, 1, true, true
			p.Slots[0].Turn = &provisionrv1.Turn{Deadline: timestamppb.New(now.Add(time.Minute))}
		}},
		{name: "a turn ends", want: "end m-1", change: func(p *rollout.Pool) {
			p.Settled, p.Generation, p.Done = 1, 1, true
			p.Slots[0].Turn = &provisionrv1.Turn{Deadline: timestamppb.New(now.Add(time.Minute))}
		}},
		{name: "outside of the windows", waits: "the next maintenance window opens at 2026-12-21T22:00:00Z", change: func(p *rollout.Pool) {
			settled(p)
			p.Policy = &provisionrv1.RolloutPolicy{Windows: []*provisionrv1.Window{{From: "22:00", To: "04:00"}}}
			p.Slots[0].AtRest, p.Slots[0].Want = false, restart
		}},
		{name: "members one at a time", want: "resize 4", change: func(p *rollout.Pool) {
			p.Generation, p.Done, p.Size, p.Policy = 1, true, 5, &provisionrv1.RolloutPolicy{MembersAtOnce: 1}
		}},
		{name: "no member leaves during a pause", change: func(p *rollout.Pool) {
			p.Generation, p.Done, p.Size, p.Policy = 1, true, 1, &provisionrv1.RolloutPolicy{MembersAtOnce: 1}
			p.Paused = "a freeze"
		}},
		{name: "the next member waits for the one before", waits: "zk-3 must be up to date before the pool is resized to 5 machines", change: func(p *rollout.Pool) {
			p.Generation, p.Done, p.Size, p.Policy = 1, true, 5, &provisionrv1.RolloutPolicy{MembersAtOnce: 1}
			p.Slots[2].Served, p.Slots[2].Ready, p.Slots[2].AtRest = false, false, false
		}},
		{name: "nobody is interrupted while a member that will vote comes up", waits: "zk-4 does not serve (it is coming up), and safety.maxUnavailable is 1", size: 4, change: func(p *rollout.Pool) {
			p.Generation, p.Done, p.Policy = 1, true, &provisionrv1.RolloutPolicy{MembersAtOnce: 1}
			p.Slots[3].Served, p.Slots[3].Ready, p.Slots[3].AtRest = false, false, false
			p.Slots[0].AtRest, p.Slots[0].Want = false, restart
		}},
		{name: "a removed member drains first", waits: "zk-4 must finish draining first", change: func(p *rollout.Pool) {
			p.Generation, p.Done, p.Leaving, p.Leaver = 1, true, 1, "zk-4"
			p.Slots[0].AtRest, p.Slots[0].Want = false, restart
		}},
		{name: "not done while halted", change: func(p *rollout.Pool) { p.Generation, p.Halted = 1, "asked for by ann" }},
		{name: "not done before the checks of the last turn", want: "ask", change: func(p *rollout.Pool) {
			p.Generation, p.HasChecks, p.Slots[2].Turn = 1, true, &provisionrv1.Turn{Deadline: timestamppb.New(now.Add(time.Minute))}
		}},
		{name: "done", want: "done", change: func(p *rollout.Pool) { p.Generation = 1 }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := healthyPool(max(tt.size, 3))
			if tt.change != nil {
				tt.change(&p)
			}
			got := p.Plan(now)
			if diff := cmp.Diff([]string{tt.want, tt.waits}, []string{steps(got), got.Wait.GetMessage()}); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestWindows(t *testing.T) {
	restart := rollout.Want{Kind: rollout.InPlace}
	night := []*provisionrv1.Window{{Days: []string{"mon"}, From: "22:00", To: "04:00", Timezone: "Europe/Berlin"}}
	for at, open := range map[string]bool{
		"2026-12-21T20:59:00Z": false, "2026-12-21T21:00:00Z": true, "2026-12-22T02:59:00Z": true, "2026-12-22T03:00:00Z": false, "2026-12-22T21:30:00Z": false,
	} {
		moment, err := time.Parse(time.RFC3339, at)
		if err != nil {
			t.Fatal(err)
		}
		p := healthyPool(3)
		p.Generation, p.Done, p.Policy = 1, true, &provisionrv1.RolloutPolicy{Windows: night}
		p.Slots[0].AtRest, p.Slots[0].Want = false, restart
		plan := p.Plan(moment)
		if began := slices.ContainsFunc(plan.Steps, func(s rollout.Step) bool { return s.Op == rollout.Begin }); began != open {
			t.Errorf("at %s: restart began = %v, want %v", at, began, open)
		}
		if !open && !plan.Wake.After(moment) {
			t.Errorf("at %s it wakes at %s", at, plan.Wake)
		}
	}
}

func TestCertificateThatWouldExpireGoesBeforeTheWindow(t *testing.T) {
	opens := now.UTC().Add(12 * time.Hour)
	for name, tt := range map[string]struct {
		by     time.Time
		paused string
		turn   bool
	}{
		"it expires first":     {by: opens.Add(-time.Hour), turn: true},
		"the window is sooner": {by: opens.Add(time.Hour)},
		"the pool is paused":   {by: opens.Add(-time.Hour), paused: "a freeze"},
	} {
		p := healthyPool(2)
		p.Generation, p.Done, p.Paused = 1, true, tt.paused
		window := &provisionrv1.Window{From: opens.Format("15:04"), To: opens.Add(time.Hour).Format("15:04")}
		p.Policy = &provisionrv1.RolloutPolicy{Windows: []*provisionrv1.Window{window}}
		for i := range p.Slots {
			p.Slots[i].AtRest, p.Slots[i].Want = false, rollout.Want{Kind: rollout.InPlace}
		}
		p.Slots[1].Holder = &provisionrv1.Machine{
			Status: &provisionrv1.MachineStatus{Agent: &provisionrv1.AgentStatus{InterruptsBy: timestamppb.New(tt.by)}},
		}
		var got, want []string
		for _, s := range p.Plan(now).Steps {
			if s.Op == rollout.Begin {
				got = append(got, s.Machine)
			}
		}
		if tt.turn {
			want = []string{p.Slots[1].Machine}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got turns for %q, want %q", name, got, want)
		}
	}
}

func TestWindowUntilMidnight(t *testing.T) {
	monday := []*provisionrv1.Window{{Days: []string{"mon"}, From: "00:00", To: "24:00"}}
	start := time.Date(2026, 12, 21, 0, 0, 0, 0, time.UTC)
	for after, want := range map[time.Duration]bool{-time.Second: false, 0: true, 24*time.Hour - time.Second: true, 24 * time.Hour: false} {
		if got, _ := rollout.Within(monday, start.Add(after)); got != want {
			t.Errorf("at %s: open is %v, want %v", start.Add(after), got, want)
		}
	}
}

// Safeguard: Failing machines do not advance a rollout that is paused or awaits approval, except for a correction.
func TestPauseAndApprovalApplyToFailingMachines(t *testing.T) {
	before, after := now.Add(-time.Minute), now.Add(-time.Second)
	outage := func(p *rollout.Pool, since time.Time) {
		for i := range p.Slots {
			fail(&p.Slots[i], check, "the database is down", since)
		}
	}
	// breaks gives a machine the unproven generation 2, with which it fails.
	breaks := func(p *rollout.Pool, i int, turn *provisionrv1.Turn) {
		p.Slots[i].Wanted, p.Slots[i].Turn = 2, turn
		fail(&p.Slots[i], crashLoop, "crash loop", before)
	}
	// waitForTurns makes generation 3 wait for a turn on every machine.
	waitForTurns := func(p *rollout.Pool) {
		p.Settled = 3
		for i := range p.Slots {
			p.Slots[i].Wanted, p.Slots[i].Want = 3, rollout.Want{Kind: rollout.InPlace}
		}
	}
	turn := &provisionrv1.Turn{Deadline: timestamppb.New(now.Add(time.Minute))}
	for name, tt := range map[string]struct {
		change func(*rollout.Pool)
		// The expected steps if nothing restricts the rollout, if it needs approval after its first wave, and if it is paused.
		free, unapproved, whenPaused string
	}{
		"an outage after the change":  {func(p *rollout.Pool) { outage(p, after) }, "release m-1", "release m-1", ""},
		"an outage before the change": {func(p *rollout.Pool) { outage(p, before) }, "release m-1+m-2+m-3", "release m-1", ""},
		"a correction during an outage": {func(p *rollout.Pool) { outage(p, after); breaks(p, 2, turn) },
			"release m-3", "release m-3", "release m-3"},
		"a correction for machines whose turns are over": {func(p *rollout.Pool) { breaks(p, 1, nil); breaks(p, 2, nil) },
			"release m-2+m-3", "release m-2+m-3", "begin m-2"},
		"another machine fails while the first wave waits": {func(p *rollout.Pool) {
			p.Slots[1].Wanted, p.Slots[1].Proven = 2, 2
			fail(&p.Slots[2], check, "the database is down", before)
		}, "release m-3", "release m-2", ""},
		"a pool that was scaled to nothing": {func(p *rollout.Pool) { p.Slots, p.EverProven = nil, true }, "release", "", ""},
		"a replacement that is coming up":   {func(p *rollout.Pool) { p.Slots[2].Ready = false }, "release m-1", "release m-1", ""},
		"an outage in the last wave":        {func(p *rollout.Pool) { waitForTurns(p); outage(p, after) }, "begin m-1", "begin m-1", ""},
	} {
		t.Run(name, func(t *testing.T) {
			plan := func(approval bool, paused string) string {
				p := healthyPool(3)
				p.Generation, p.Since, p.Unproven = 3, now.Add(-10*time.Second), map[uint64]bool{2: true, 3: true}
				p.Policy, p.Paused = &provisionrv1.RolloutPolicy{Pause: approval}, paused
				tt.change(&p)
				return steps(p.Plan(now))
			}
			got := []string{plan(false, ""), plan(true, ""), plan(false, "a freeze")}
			if diff := cmp.Diff([]string{tt.free, tt.unapproved, tt.whenPaused}, got); diff != "" {
				t.Errorf("free, unapproved and paused (-want +got):\n%s", diff)
			}
		})
	}
}

// Checks that began before a machine's latest report are run again. If they passed, the delay is three times their duration, between
// 100 ms and 1 s. If they failed (why), it is 1 s.
func TestOnlyQuickChecksThatPassedAreRepeatedSoon(t *testing.T) {
	for _, c := range []struct {
		why        string
		took, want time.Duration
	}{
		{"", time.Millisecond, 100 * time.Millisecond},
		{"", 500 * time.Millisecond, time.Second},
		{"no leader", time.Millisecond, time.Second},
	} {
		p := healthyPool(3)
		p.HasChecks, p.Health = true, rollout.Health{At: now.Add(-c.took), Took: c.took, Why: c.why}
		p.Slots[0].Wanted, p.Slots[0].Proven, p.Slots[0].Reported = 2, 2, now
		if got := p.Plan(now).Wake.Sub(p.Health.At); got != c.want {
			t.Errorf("%+v: the checks are repeated after %s", c, got)
		}
	}
}
