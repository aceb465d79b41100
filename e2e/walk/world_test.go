package walk

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/machine/receipt"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

var (
	providers = []string{"east", "west", "north"}
	pools     = []string{"db", "web"}
	discard   = slog.New(slog.DiscardHandler)
)

// tick is how often machines act.
const tick = 2 * time.Second

// walk is one run of a script of operator commands and faults, against the real control plane and simulated machines. Only its own
// goroutine uses it, except for the fields that mu guards.
type walk struct {
	*reconciletest.World
	clients
	t *testing.T
	// ctx has the operator's session, and lasts as long as the walk.
	ctx      context.Context
	clouds   map[string]*sim.Cloud
	registry provider.Registry
	actor    *api.Actor
	leader   *reconciletest.Server
	compiler desired.Compiler
	notary   *receipt.Notary
	restores

	machines []*machine
	// disks contains the kept disks, which outlive their machines, by diskKey.
	disks map[string]*disk
	// stamp is a counter that gives each disk write and each workflow run a unique number.
	stamp int
	// rows is the number of the latest row.
	rows  int
	slots map[string]*slot
	pools map[string]*pool
	runs  []*run
	// logged is the index of the last event in the trace.
	logged uint64
	// hint is the hint with which the latest step was refused, or "".
	hint string
	// holdChanged is when a machine was last held or released. The servers need a moment to act on that.
	holdChanged time.Time

	mu sync.Mutex
	result
	fakeAgentState
}

// result is what came of a script.
type result struct {
	// failedCheck names the first check that failed, or is empty. detail describes the failure.
	failedCheck, detail string
	counts              map[string]int
	history             []string
	// losses has the sentences with which plans and responses announced losses.
	losses []string
}

type clients struct {
	provisionrv1.ManifestServiceClient
	provisionrv1.PoolServiceClient
	provisionrv1.RolloutServiceClient
	provisionrv1.MachineServiceClient
	provisionrv1.InfraServiceClient
	provisionrv1.SecretServiceClient
	provisionrv1.WorkflowServiceClient
	provisionrv1.ClusterServiceClient
}

// runScript runs a script and then lets the pools settle. The first line, "order N", seeds the order of concurrent steps.
func runScript(t *testing.T, script []string) result {
	w := &walk{t: t, clouds: map[string]*sim.Cloud{}, disks: map[string]*disk{}, slots: map[string]*slot{}, pools: map[string]*pool{}}
	w.counts, w.fakeAgentState = map[string]int{}, newFakeAgentState()
	w.notary, w.needsReceipts = receipt.NewNotary(server{}, &w.compiler), slices.Contains(script, "snapshot save")
	c := reconciletest.Config{Providers: map[string]provider.Provider{}, Objects: infrastructure(), NoAgents: true, Loop: w.configure}
	must(fmt.Sscanf(script[0], "order %d", &c.Order))
	for _, name := range providers {
		w.clouds[name] = &sim.Cloud{Capabilities: sim.Capabilities(nil)}
		c.Providers[name] = w.clouds[name].Provider(reconciletest.ClusterID)
		w.registry.Set(name, c.Providers[name])
	}
	for _, name := range pools {
		w.pools[name] = &pool{name: name, spec: manifest(name).GetPool().GetSpec()}
	}
	reconciletest.Run(t, c, func(ctx context.Context, world *reconciletest.World) {
		operator := &provisionrv1.Caller{Name: "operator", Kind: "user", Role: provisionrv1.Role_ROLE_ADMIN}
		w.World, w.ctx = world, auth.NewContext(ctx, &auth.Session{Caller: operator})
		w.serveAPI()
		// Each command shifts the order of concurrent steps, on which saved scripts depend.
		if strings.Contains(strings.Join(script, "\n"), "backups") {
			w.setDefaultRepository()
		}
		w.lead()
		for _, line := range slices.Concat(script[1:], []string{"settle"}) {
			if w.passing() {
				w.step(line)
			}
		}
		w.history = w.History()
	})
	return w.result
}

// setDefaultRepository gives the cluster the repository without which it refuses pools with backups.
func (w *walk) setDefaultRepository() {
	must(w.PutSecret(w.ctx, &provisionrv1.PutSecretRequest{Name: "backup-key", Value: []byte("0123456789abcdef0123456789abcdef")}))
	must(w.SetDefaultRepository(w.ctx, &provisionrv1.SetDefaultRepositoryRequest{
		Repository: &provisionrv1.DefaultRepository{Url: "rest:http://backups.example.com", Secret: "backup-key"},
	}))
	clear(w.counts) // These calls are not the script's.
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func objectsIn(file string) func() []*provisionrv1.Object {
	return sync.OnceValue(func() []*provisionrv1.Object { return must(spec.Parse(file, must(os.ReadFile(file)))) })
}

var infrastructure, manifests = objectsIn("testdata/cluster.yaml"), objectsIn("testdata/manifests.yaml")

func manifest(name string) *provisionrv1.Object {
	return proto.CloneOf(manifests()[slices.IndexFunc(manifests(), func(o *provisionrv1.Object) bool { return spec.Name(o) == name })])
}

func (w *walk) fail(check, format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failedCheck == "" {
		w.failedCheck, w.detail = check, fmt.Sprintf(format, args...)
	}
}

// passing reports whether no check has failed yet.
func (w *walk) passing() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failedCheck == ""
}

func (w *walk) count(kind, what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[kind+": "+what]++
}

// log adds a line to the trace, after the events that precede it.
func (w *walk) log(format string, args ...any) {
	if !*trace {
		return
	}
	s := w.Read()
	for e := range s.Events(w.logged) {
		fmt.Fprintf(w.t.Output(), "%s     %.6s %s\n", e.GetTime().AsTime().Format(time.TimeOnly), e.GetMachine(), e.GetMessage())
	}
	w.logged = s.Version().GetIndex()
	fmt.Fprintln(w.t.Output(), time.Now().UTC().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// advance advances virtual time by d, and simulates the machines at each tick.
func (w *walk) advance(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && w.passing(); {
		time.Sleep(tick)
		w.checkProtection()
		w.checkChurn()
		w.noteRowsGivenUp()
		w.syncWithClouds()
		for _, m := range w.machines {
			w.simulateTick(m)
		}
	}
}

// checkChurn fails the test if the servers keep creating and discarding machines, which would slow a run down until it seems to hang.
func (w *walk) checkChurn() {
	const limit = 500
	if all := slices.Collect(w.Read().Machines()); len(all) > limit {
		w.fail("machines are created without end", "there are %d records of machines", len(all))
	}
}
