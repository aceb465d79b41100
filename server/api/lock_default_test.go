package api

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// applyAsAdmin applies objects through the API, and returns the change of the last one.
func (c *cluster) applyAsAdmin(objects ...*provisionrv1.Object) *provisionrv1.Change {
	c.t.Helper()
	resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(admin)).Apply(c.t.Context(), &provisionrv1.ApplyRequest{Objects: objects})
	c.must(err)
	return resp.Changes[len(objects)-1]
}

// commitLocked is like commit, but gives a pool the default package lock, as the API does.
func (c *cluster) commitLocked(o *provisionrv1.Object) {
	c.t.Helper()
	o = proto.CloneOf(o)
	o.GetPool().Spec.PackageLock = spec.DefaultLock
	c.commit(o)
}

// resolveLock stands in for the leader, and gives a pool an empty package lock if it awaits one.
func (c *cluster) resolveLock(pool string) {
	c.t.Helper()
	s := c.store.Read()
	if !s.LockPending(s.Pool(pool)) {
		return
	}
	lock := &provisionrv1.PackageLock{Inputs: state.LockInputs(s.Pool(pool).GetSpec())}
	lock.Id = state.LockID(lock)
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_StoreLock{StoreLock: &raftlogv1.StoreLock{Lock: lock}}})
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_SetLock{SetLock: &raftlogv1.SetLock{Pool: pool, Id: lock.Id}}})
}

func (c *cluster) wantPackageLock(pool, want string) {
	c.t.Helper()
	if got := c.store.Read().Pool(pool).GetSpec().GetPackageLock(); got != want {
		c.t.Errorf("pool %s has packageLock %q, want %q", pool, got, want)
	}
}

func TestNewPoolsOnDebianAndUbuntuAreLockedUnlessTheyOptOut(t *testing.T) {
	c := newCluster(t)
	const debian = "os: {distribution: debian, release: '12'}"
	for name, test := range map[string]struct {
		fields string
		locked bool
	}{
		"debian":   {debian, true},
		"ubuntu":   {"os: {distribution: ubuntu, release: '24.04'}", true},
		"out":      {debian + ", packageLock: none", false},
		"audited":  {debian + ", mode: audit", false},
		"fedora":   {"os: {distribution: fedora, release: '42'}", false},
		"exported": {"os: {distribution: fedora, release: '42'}, packageLock: default", false},
	} {
		c.applyAsAdmin(c.objectWith("Pool", name, "size: 1, "+test.fields))
		s := c.store.Read()
		if got := s.LockPending(s.Pool(name)); got != test.locked {
			t.Errorf("pool %s awaits a lock: %t, want %t", name, got, test.locked)
		}
		if again := c.applyAsAdmin(c.objectWith("Pool", name, "size: 1, "+test.fields)); len(again.Fields) > 0 {
			t.Errorf("applying pool %s again changes %v", name, again.Fields)
		}
	}
}

// Safeguard: The default does not turn off the security upgrades of adopted machines.
func TestAdoptedMachinesAreNotLockedByDefault(t *testing.T) {
	c := newCluster(t)
	c.clouds.set("trial", &fakeCloud{offer: &provisionrv1.Offer{}})
	change := c.applyAsAdmin(c.objectWith("Provider", "metal", "static: {}"), c.objectWith("Network", "rack", "provider: metal, cidr: 10.7.0.0/24"),
		c.poolWith("db", "provider: metal, network: rack"))
	c.wantPackageLock("db", "")
	if !strings.Contains(fmt.Sprint(change.Outlook), "the packages are not locked") {
		t.Errorf("the plan does not say why: %v", change.Outlook)
	}
}

func TestStoredPoolIsLockedOnlyByAnApply(t *testing.T) {
	c := newCluster(t)
	c.commit(c.poolWith("web", "packages: [app]"))
	c.markProven(c.addRunningMachine("web", 1), 1)
	c.commit(c.poolWith("web", "packages: [app, tool]"))
	conn := c.dialAs(operator)

	_, err := provisionrv1.NewRolloutServiceClient(conn).UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "web", To: 1})
	c.must(err)
	_, err = provisionrv1.NewPoolServiceClient(conn).ScalePool(t.Context(), &provisionrv1.ScalePoolRequest{Name: "web", Size: 3})
	c.must(err)
	protected := state.ShallowCopy(c.store.Read().Pool("web"))
	protected.Spec = spec.WithProtection(protected.Spec, true)
	c.applyAsAdmin(state.ObjectOf(protected))
	c.wantPackageLock("web", "")

	change := c.applyAsAdmin(c.objectWith("Pool", "web", "size: 3, os: {distribution: debian, release: '12'}, packages: [app], safety: {protect: true}"))
	c.wantPackageLock("web", spec.DefaultLock)
	for _, want := range []string{"locked at the versions that the machines run", "`packageLock: none` opts out"} {
		if !strings.Contains(fmt.Sprint(change.Outlook), want) {
			t.Errorf("the plan lacks %q: %v", want, change.Outlook)
		}
	}
}

// The pool web begins with `packageLock: auto`.
func TestDefaultKeepsTheLockThatAPoolHas(t *testing.T) {
	c := newLockedCluster(t)
	for _, fields := range []string{"packages: [app]", "packages: [app], mode: audit"} {
		c.applyAsAdmin(c.poolWith("web", fields))
		c.expectLocked("1.0")
	}
	c.applyAsAdmin(c.poolWith("web", "packages: [app, tool], mode: audit"))
	c.wantPackageLock("web", "")
}
