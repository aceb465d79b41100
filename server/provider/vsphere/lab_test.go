package vsphere

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/types"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/memnet"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/vspheretest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// lab is a test fixture: a simulated vCenter, a gate that injects faults into its requests, and a provider for the cluster c1.
type lab struct {
	*vspheretest.Server
	t    *testing.T
	gate *providertest.Gate
	net  *memnet.Network
	p    *Provider
	// beforeCall is called with the name of each API method, before the gate handles the request.
	beforeCall func(method string)
	// lastID numbers the machines and folders that the test creates.
	lastID int
}

func newLab(t *testing.T) *lab {
	l := &lab{Server: vspheretest.New(t), t: t, beforeCall: func(string) {}}
	l.CloneTime, l.BootTime = 300*time.Millisecond, time.Second
	l.gate = &providertest.Gate{
		Next: l.Server,
		Op: func(r *http.Request) providertest.Op {
			method, _ := vspheretest.Call(r)
			l.beforeCall(method)
			return map[string]providertest.Op{"CloneVM_Task": providertest.LaunchOp, "Destroy_Task": providertest.TerminateOp}[method]
		},
		Throttled: func(w http.ResponseWriter, after time.Duration) {
			w.Header().Set("Retry-After", fmt.Sprint(int(after.Seconds())+1))
			w.WriteHeader(http.StatusTooManyRequests)
		},
	}
	l.net = memnet.Serve(l.gate)
	t.Cleanup(func() {
		_ = l.net.Close()
		l.ExpireSessions() // after any request that its caller has abandoned
	})
	l.p = l.provider("c1", vspheretest.Getenv)
	return l
}

// inLab runs f in virtual time.
func inLab(t *testing.T, f func(t *testing.T, l *lab)) {
	synctest.Test(t, func(t *testing.T) { f(t, newLab(t)) })
}

func (l *lab) provider(cluster string, getenv func(string) string) *Provider {
	p, err := New(Config{
		ClusterID: cluster, Spec: &provisionrv1.VsphereProvider{Vcenter: &provisionrv1.Endpoint{Url: "https://vcenter.test"}},
		CallsPerSecond: 1000, Transport: l.net.Client().Transport, Getenv: getenv,
	})
	l.must(err)
	// Prevent idle logouts, which could consume an injected fault that is meant for another provider's request.
	p.api.idleTimeout = 24 * time.Hour
	return p
}

// otherServer returns a second provider for the same cluster, as another Provisionr server would have.
func (l *lab) otherServer() *Provider { return l.provider("c1", vspheretest.Getenv) }

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// wantError checks the kind of an error and a part of its text.
func (l *lab) wantError(err error, kind provider.ErrorKind, part string) {
	l.t.Helper()
	if provider.KindOf(err) != kind || !strings.Contains(err.Error(), part) {
		l.t.Errorf("got %v (%s), want %s with %q", err, provider.KindOf(err), kind, part)
	}
}

func testNetwork(managed bool) *provisionrv1.Network {
	return &provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "lab"},
		Spec:     &provisionrv1.NetworkSpec{Id: vspheretest.PortGroup, Cidr: "10.88.0.0/16", Managed: managed},
	}
}

// newWish returns the requirements of a pool with one Debian machine and the given data disks.
func newWish(disks ...*provisionrv1.Disk) *provisionrv1.Wish {
	return &provisionrv1.Wish{
		Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}, Network: testNetwork(false), Count: 1,
		Hardware: &provisionrv1.Hardware{Disks: disks},
	}
}

func wishWithKeptDisk() *provisionrv1.Wish {
	return newWish(&provisionrv1.Disk{SizeGib: 5, Keep: true})
}

// request returns a launch request for a new machine (m-1, m-2 and so on) in the slot db-1.
func (l *lab) request(w *provisionrv1.Wish) provider.LaunchRequest {
	l.t.Helper()
	offer, err := l.p.Resolve(l.t.Context(), w)
	l.must(err)
	l.lastID++
	r := &provisionrv1.LaunchRequest{
		MachineId: fmt.Sprint("m-", l.lastID), ClusterId: "c1", Attempt: 1, Pool: "db", Slot: "db-1", Fqdn: "db-1.provisionr.internal",
		Hardware: proto.CloneOf(w.GetHardware()), Choice: offer.GetChoices()[0],
	}
	for n, disk := range w.GetHardware().GetDisks() {
		if disk.GetKeep() {
			r.KeptDisks = append(r.KeptDisks, uint32(n+1))
		}
	}
	return provider.LaunchRequest{Request: r, UserData: []byte("#cloud-config\n{}\n")}
}

func (l *lab) launch(r provider.LaunchRequest) provider.Instance {
	l.t.Helper()
	i, err := l.p.Launch(l.t.Context(), r)
	l.must(err)
	return i
}

func (l *lab) list() (all []provider.Instance) {
	l.t.Helper()
	for i, err := range l.p.List(l.t.Context()) {
		l.must(err)
		all = append(all, i)
	}
	return all
}

func (l *lab) keptDisks() []*provisionrv1.KeptDisk {
	l.t.Helper()
	disks, err := l.p.KeptDisks(l.t.Context(), "")
	l.must(err)
	return disks
}

func (l *lab) withTimeout(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(l.t.Context(), d)
	l.t.Cleanup(cancel)
	return ctx
}

// withVM lets f read or change the simulator's virtual machine.
func (l *lab) withVM(i provider.Instance, f func(*simulator.VirtualMachine)) {
	l.Admin(l.t, func(_ *vim25.Client, objects *simulator.Registry) error {
		f(objects.Get(vmRef(i)).(*simulator.VirtualMachine))
		return nil
	})
}

func vmRef(i provider.Instance) ref { return ref{Type: "VirtualMachine", Value: i.ProviderID} }

func (l *lab) withDatastore(f func(*simulator.Datastore)) {
	l.Admin(l.t, func(_ *vim25.Client, objects *simulator.Registry) error {
		f(objects.Any("Datastore").(*simulator.Datastore))
		return nil
	})
}

// machine returns the simulator's record of a machine's clone. It prefers a clone that has not been destroyed.
func (l *lab) machine(id string) (found vspheretest.Machine) {
	for _, m := range l.Machines() {
		if m.Extra[provider.TagMachine] == id && (found.Clone == nil || !m.Destroyed) {
			found = m
		}
	}
	return found
}

func ownerTags(cluster, id string) []types.BaseOptionValue {
	return optionValues(map[string]string{provider.TagCluster: cluster, provider.TagMachine: id})
}
