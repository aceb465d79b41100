package static_test

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/static"
)

// records is an in-memory substitute for the cluster's machine records, from which the static provider derives its instances.
type records struct {
	mu       sync.Mutex
	machines map[string]*provisionrv1.Machine
}

func (r *records) all() iter.Seq[*provisionrv1.Machine] {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Values(slices.Collect(maps.Values(r.machines)))
}

func (r *records) get(id string) *provisionrv1.Machine {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machines[id]
}

// recordingProvider wraps the static provider and plays the control loop's part: it updates a machine's record before each call.
type recordingProvider struct {
	*static.Provider
	records *records
}

func (l recordingProvider) Launch(ctx context.Context, request provider.LaunchRequest) (provider.Instance, error) {
	id := request.Request.GetMachineId()
	l.records.mu.Lock()
	if id != "" && l.records.machines[id] == nil {
		l.records.machines[id] = &provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: id}, Spec: &provisionrv1.MachineSpec{Provider: "metal"},
			Status: &provisionrv1.MachineStatus{
				Phase: provisionrv1.Phase_PHASE_LAUNCHING, Launch: request.Request, Address: request.Request.GetAddress(),
				// Pretend that the agent has joined, because nobody adopts the suite's machines.
				SessionSeen: true,
			},
		}
	}
	l.records.mu.Unlock()
	i, err := l.Provider.Launch(ctx, request)
	if provider.KindOf(err) == provider.Invalid {
		// Drop the record of a rejected launch, because the suite retries with the same machine ID.
		l.records.mu.Lock()
		delete(l.records.machines, id)
		l.records.mu.Unlock()
	}
	return i, err
}

func (l recordingProvider) Terminate(ctx context.Context, id, providerID string) error {
	l.markTerminating(id)
	return l.Provider.Terminate(ctx, id, providerID)
}

func (l recordingProvider) markTerminating(id string) {
	l.records.mu.Lock()
	defer l.records.mu.Unlock()
	if m := l.records.machines[id]; m != nil {
		m = proto.CloneOf(m)
		m.Status.Phase = provisionrv1.Phase_PHASE_TERMINATING
		l.records.machines[id] = m
	}
}

func TestConformance(t *testing.T) {
	var mu sync.Mutex
	clusters := map[string]*records{}
	skipReasons := map[providertest.Case]string{}
	for reason, cases := range map[string][]providertest.Case{
		"a person brings what machines there are: there are no types, images, prices or quota": {
			providertest.ResolveType, providertest.ResolveSpot, providertest.ResolveTypos, providertest.PartialBatch,
			providertest.QuotaTyped, providertest.ResolveQuota, providertest.SendsChoice,
		},
		"there is no API that could fail, throttle, page or be asked for credentials": {
			providertest.LostLaunch, providertest.LostTerminate, providertest.CancelAtEachCall, providertest.FailAtEachCall,
			providertest.Pagination, providertest.BrokenList, providertest.Throttling, providertest.NoCallUnlimited,
			providertest.MissingCredentials, providertest.RefusedCredentials,
		},
		"the provider has no access to the machines":                       {providertest.Restart},
		"nothing is called that could be cut off":                          {providertest.Cancelled},
		"a machine is one record: there is neither leftover nor duplicate": {providertest.OrphanSweep, providertest.DuplicatesPruned},
		"the disks are those that the machine has":                         providertest.KeptDisks(),
		"a person installs the machines":                                   providertest.Images(),
		"the agent filters on the machine": {
			providertest.FirewallConverges, providertest.FirewallPlan, providertest.FirewallDelete, providertest.FirewallLost,
		},
	} {
		for _, c := range cases {
			skipReasons[c] = reason
		}
	}
	providertest.Run(t, providertest.Config{
		Name: "static",
		New: func(t *testing.T, cluster string) provider.Provider {
			mu.Lock()
			defer mu.Unlock()
			if clusters[cluster] == nil {
				clusters[cluster] = &records{machines: map[string]*provisionrv1.Machine{}}
			}
			r := clusters[cluster]
			p, err := static.New(static.Config{Name: "metal", Machines: r.all, Machine: r.get})
			if err != nil {
				t.Fatal(err)
			}
			return recordingProvider{p, r}
		},
		Without: skipReasons,
	})
}
