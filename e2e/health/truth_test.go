//go:build machine

package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// row is one difference that is made on a machine behind the product's back. Its scripts run as root, after rowFunctions.
type row struct {
	name string
	// proofs names the proofs that the difference concerns, separated by spaces.
	proofs string
	// want is what the screens must show. Default: mismatched.
	want screens
	// change makes the difference, and undo removes it. The default of undo is "restore".
	change, undo string
	// sign is the independent observation: it succeeds exactly while the difference is there.
	sign string
	// onPeer runs the scripts on the pool's second machine. The screens are always read for the first.
	onPeer bool
	// passive requires the other screens to notice before verify, which forces a round of proofs, is called.
	passive bool
	// blip is how long a harmless difference may show, because it interrupts a service.
	blip time.Duration
	// steady is how long the screens must keep agreeing. Default: one more reading.
	steady time.Duration
	// sample includes the row in short runs.
	sample bool
}

// TestTruth compares what every screen says about a machine with an independent observation, for each row of a table.
func TestTruth(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	sums := harness.ServeDownloads(t, d.Subnet.Gateway())
	fill := strings.NewReplacer("GATEWAY", d.Subnet.Gateway(), "SUBNET", string(d.SecondSubnet),
		"KEY_SUM", sums["archive.gpg"], "HELLO_SUM", sums["hello"], "APP_SUM", sums["app.tar.gz"])
	score := &score{}
	t.Cleanup(score.print)
	for _, l := range lanes() {
		if testing.Short() {
			l.rows = slices.DeleteFunc(l.rows, func(r row) bool { return !r.sample })
		}
		if len(l.rows) == 0 {
			continue
		}
		t.Run(l.pool, func(t *testing.T) {
			t.Parallel()
			l.Cluster, l.score = d.ForTest(t), score
			l.boot(fill.Replace(string(harness.ReadFile(t, "testdata/truth/"+l.pool+".yaml"))))
			for _, r := range l.rows {
				t.Run(r.name, func(t *testing.T) { l.play(t, r) })
			}
		})
	}
}

func TestTruthCoversEveryProof(t *testing.T) {
	var falsified []string
	for _, l := range lanes() {
		for _, r := range l.rows {
			if want := cmp.Or(r.want, mismatched); want == mismatched || want == broken {
				falsified = append(falsified, strings.Fields(r.proofs)...)
			}
		}
	}
	for _, proof := range append(spec.Assumptions(), "check.page") {
		if !slices.Contains(falsified, proof) {
			t.Errorf("no row makes %s false", proof)
		}
	}
}

// lane is a pool whose rows are played one after the other. Its manifest is in testdata/truth.
type lane struct {
	pool string
	rows []row
	// audit turns repair off once the pool is ready.
	audit bool
	// virtual says that the machine has its own kernel.
	virtual bool
	// within is the time that the screens have to agree after a change.
	within time.Duration

	*harness.Cluster
	score             *score
	subject           harness.Machine
	onSubject, onPeer *shell
	browser           *harness.ConsoleSession
}

func lanes() []*lane {
	return []*lane{
		{pool: "kernel", rows: ofKernel(), within: 2 * time.Minute, audit: true, virtual: true},
		{pool: "enforced", rows: slices.Concat(tolerated(), unrepairable()), within: time.Minute},
		{pool: "audited", rows: slices.Concat(drifted(), misnamed(), preserved()), within: time.Minute, audit: true},
	}
}

func (l *lane) boot(manifest string) {
	l.CLI("apply", "-f", l.WriteFile(l.pool+".yaml", manifest), "--yes", "--no-wait")
	// Unlike apply, wait outlasts a step that an emulated machine on a busy host has to repeat.
	l.CLI("wait", "pool/"+l.pool, "--for", "ready", "--timeout", "19m")
	if l.virtual { // Only a disk that has grown has the proof disks.
		manifest = strings.Replace(manifest, "sizeGib: 1, keep", "sizeGib: 2, keep", 1)
		l.CLI("apply", "-f", l.WriteFile(l.pool+".yaml", manifest), "--yes", "--timeout", "5m")
	}
	if l.audit {
		l.CLI("apply", "-f", l.WriteFile(l.pool+".yaml", manifest+"  mode: audit\n"), "--yes", "--timeout", "5m")
	}
	slots := l.MachinesBySlot(l.pool)
	l.subject, l.browser = slots[l.pool+"-1"], l.SignIn(l.pool)
	l.onSubject = l.openShell(l.subject)
	if peer, ok := slots[l.pool+"-2"]; ok {
		l.onPeer = l.openShell(peer)
	}
	l.WaitProven(l.pool)
}

// play makes a row's difference, compares the screens with it, and does the same for its undo.
func (l lane) play(t *testing.T, r row) {
	l.Cluster, r.want = l.ForTest(t), cmp.Or(r.want, mismatched)
	if l.sh(r, r.sign) == nil {
		t.Fatal("the difference is there before the change")
	}
	defer l.revert(r)
	l.must(r, r.change)
	l.Eventually("the difference is there", l.within, func() error { return l.sh(r, r.sign) })
	patience := l.within
	if r.want == fine {
		patience = r.blip
	}
	if l.agree(r, patience) {
		l.keepAgreeing(r)
	}
	l.Eventually("the difference is still there", 10*time.Second, func() error { return l.sh(r, r.sign) })
	if r.want.name == fine.name && !harness.AcceptsTCP(l.subject, "80") {
		t.Error("the machine is to keep its name, but does not serve")
	}
}

func (l *lane) revert(r row) {
	l.must(r, cmp.Or(r.undo, "restore"))
	l.Eventually("the difference is gone", l.within, func() error {
		if l.sh(r, r.sign) == nil {
			return fmt.Errorf("%s succeeds", r.sign)
		}
		return nil
	})
	// The agent looks at a failed resource once a minute, and a unit must run for a while to be out of its crash loop.
	r.want = fine
	l.agree(r, l.within+30*time.Second)
}

// agree reads the screens until all show what the row wants, and reports whether they did in time.
func (l *lane) agree(r row, patience time.Duration) bool {
	start := time.Now()
	for forced := !r.passive; ; {
		got := l.read(r, forced)
		switch {
		case got == r.want && forced:
			l.T.Logf("%q after %s", r.want.verify, time.Since(start).Round(time.Second))
			l.score.agreed(time.Since(start))
			return true
		case got == r.want:
			forced = true
		case time.Since(start) > patience:
			l.disagree(fmt.Sprint("after ", patience), got, r.want)
			return false
		default:
			<-time.After(min(time.Since(start)/4, 2*time.Second))
		}
	}
}

func (l *lane) keepAgreeing(r row) {
	for start, again := time.Now(), true; again; again = time.Since(start) < r.steady {
		if got := l.read(r, true); got != r.want {
			l.disagree("after they had agreed", got, r.want)
			return
		}
	}
}

// disagree fails the row. A screen that should show nothing is a false red; any other misses something and is a false green.
func (l *lane) disagree(when string, got, want screens) {
	var green, red bool
	for i, name := range screenNames {
		if got, want := got.list()[i], want.list()[i]; got != want {
			l.T.Errorf("%s, %s shows %q, want %q", when, name, got, want)
			green, red = green || want != fine.list()[i], red || want == fine.list()[i]
		}
	}
	l.score.disagreed(green, red)
	_, table := l.CLIExitCode("verify", l.pool, "--cached")
	l.T.Log(table, l.CLI("get", "machine", l.subject.Spec.Slot))
}

// sh runs one of a row's scripts.
func (l *lane) sh(r row, script string) error {
	if r.onPeer {
		return l.onPeer.run(script)
	}
	return l.onSubject.run(script)
}

func (l *lane) must(r row, script string) {
	if err := l.sh(r, script); err != nil {
		l.T.Fatalf("%s: %v", script, err)
	}
}

// score sums up all lanes.
type score struct {
	mu                     sync.Mutex
	falseGreens, falseReds float64
	slowest                time.Duration
}

func (s *score) agreed(after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slowest = max(s.slowest, after)
}

func (s *score) disagreed(green, red bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if green {
		s.falseGreens++
	}
	if red {
		s.falseReds++
	}
}

func (s *score) print() {
	harness.PrintResult("truth-false-greens", s.falseGreens, "rows", 0)
	harness.PrintResult("truth-false-reds", s.falseReds, "rows", 0)
	harness.PrintResult("truth-slowest-agreement", s.slowest.Seconds(), "s", 150)
}
