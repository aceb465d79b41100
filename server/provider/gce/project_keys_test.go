package gce_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/gce"
)

// launchWithAndWithoutKeys launches two machines. The request for web-1 (instance pv-1) allows project-wide SSH keys. The request
// for web-2 (pv-2) blocks them, which is the default. Each request is sent by a provider with the opposite setting, to show that the
// request decides.
func launchWithAndWithoutKeys(t *testing.T) (s *gcetest.Server, blocking, allowing *gce.Provider) {
	t.Helper()
	s, blocking = startFake(t, gcetest.Config{})
	allowing = newProvider(t, s, gce.Config{Spec: &provisionrv1.GceProvider{
		Project: "test-project", Region: gcetest.Region, Unauthenticated: true, Compute: &provisionrv1.Endpoint{Url: s.URL},
		AllowProjectSshKeys: true,
	}})
	first, second := requestFor(t, allowing, "m-1", newWish()), requestFor(t, blocking, "m-2", newWish())
	second.Request.Slot = "web-2"
	for p, r := range map[*gce.Provider]provider.LaunchRequest{blocking: first, allowing: second} {
		if _, err := p.Launch(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	return s, blocking, allowing
}

// Safeguard: a new machine blocks the project's SSH keys, unless its provider allowed them when the launch was committed.
func TestLaunchBlocksProjectKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := launchWithAndWithoutKeys(t)
		blocks := func(item *compute.MetadataItems) bool {
			return item.Key == "block-project-ssh-keys" && *item.Value == "true"
		}
		for name, want := range map[string]bool{"pv-1": false, "pv-2": true} {
			if got := slices.ContainsFunc(s.Requested(name)[0].Metadata.Items, blocks); got != want {
				t.Errorf("%s blocks the keys: %t, want %t", name, got, want)
			}
		}
	})
}

func TestCheckNamesMachinesThatDifferInProjectKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, blocking, allowing := launchWithAndWithoutKeys(t)
		expect := func(p *gce.Provider, parts ...string) {
			t.Helper()
			got := ""
			for _, f := range p.Check(t.Context(), newWish(), nil) {
				if f.GetSubject() == "project SSH keys" {
					got += f.GetDetail() + "\n" + f.GetRemedy()
				}
			}
			for _, part := range parts {
				if !strings.Contains(got, part) {
					t.Errorf("%q lacks %q", got, part)
				}
			}
		}
		expect(blocking, "give root on web-1\n", "compute.instances.setMetadata", "in pv-1;", "--zone europe-west3-a --metadata block-project-ssh-keys=true")
		expect(allowing, "blocked on web-2\n", "in pv-2;", "block-project-ssh-keys=false")
		s.SetMetadata("pv-1", "block-project-ssh-keys", "TRUE")
		expect(blocking, "all machines block them")
	})
}

// maintain lists the instances and maintains them, as the leader does. It returns the methods that Maintain called, and its error.
func maintain(t *testing.T, s *gcetest.Server, p *gce.Provider) (methods []string, err error) {
	t.Helper()
	listAll(t, p)
	before := len(s.Calls())
	err = p.Maintain(t.Context())
	for _, call := range s.Calls()[before:] {
		methods = append(methods, call.Method)
	}
	return methods, err
}

// metadataOf returns the items of an instance's metadata.
func metadataOf(s *gcetest.Server, name string) map[string]string {
	items := map[string]string{}
	for _, i := range s.Instances() {
		for _, item := range i.Metadata.Items {
			if i.Name == name {
				items[item.Key] = *item.Value
			}
		}
	}
	return items
}

const blockKeys = "block-project-ssh-keys"

// Safeguard: the servers block the project's SSH keys on an existing machine, without a restart and without losing other metadata.
func TestExistingMachinesBlockProjectKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, blocking, _ := launchWithAndWithoutKeys(t)
		s.SetMetadata("pv-1", "empty", "")
		want := metadataOf(s, "pv-1")
		want[blockKeys] = "true"
		if _, err := maintain(t, s, blocking); err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(want, metadataOf(s, "pv-1")); d != "" {
			t.Errorf("metadata (-want +got):\n%s", d)
		}
		if restarts := s.Resets("pv-1") + s.Starts("pv-1"); restarts > 0 {
			t.Errorf("the machine was restarted %d times", restarts)
		}
	})
}

func TestProjectKeysCostNoCallUntilTheMetadataChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, blocking, _ := launchWithAndWithoutKeys(t)
		for range 2 { // The first round blocks the keys, and the second reads the result.
			if _, err := maintain(t, s, blocking); err != nil {
				t.Fatal(err)
			}
		}
		if methods, err := maintain(t, s, blocking); len(methods) > 0 || err != nil {
			t.Errorf("with nothing to do, Maintain called %q and returned %v", methods, err)
		}
		s.SetMetadata("pv-2", blockKeys, "false")
		if _, err := maintain(t, s, blocking); err != nil || metadataOf(s, "pv-2")[blockKeys] != "true" {
			t.Errorf("a machine that was opened by hand is not blocked again: %v", err)
		}
	})
}

func TestAllowedProjectKeysChangeNoMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, allowing := launchWithAndWithoutKeys(t)
		if methods, err := maintain(t, s, allowing); len(methods) > 0 || err != nil {
			t.Errorf("Maintain called %q and returned %v, want no call", methods, err)
		}
	})
}

// Safeguard: blocking the project's SSH keys does not overwrite metadata that someone changes at the same time.
func TestBlockingProjectKeysKeepsAConcurrentChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, blocking, _ := launchWithAndWithoutKeys(t)
		s.SetWatch(func(c gcetest.Call) {
			if c.Method == "compute.instances.setMetadata" {
				s.SetWatch(nil)
				s.SetMetadata("pv-1", "owner", "ada")
			}
		})
		if _, err := maintain(t, s, blocking); err == nil {
			t.Error("the outdated request succeeded")
		}
		_, err := maintain(t, s, blocking)
		if got := metadataOf(s, "pv-1"); err != nil || got["owner"] != "ada" || got[blockKeys] != "true" {
			t.Errorf("got the owner %q, the block %q and %v; want both items", got["owner"], got[blockKeys], err)
		}
	})
}

func TestBlockingProjectKeysWaitsForThePermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, blocking, _ := launchWithAndWithoutKeys(t)
		s.SetPermissions(slices.DeleteFunc(permissions.GCE.Names(), func(name string) bool { return name == "compute.instances.setMetadata" }))
		if _, err := maintain(t, s, blocking); provider.KindOf(err) != provider.Unauthorized {
			t.Errorf("got %v, want Unauthorized", err)
		}
		if methods, _ := maintain(t, s, blocking); len(methods) > 0 {
			t.Errorf("the refused call is repeated at once: %q", methods)
		}
		s.SetPermissions(permissions.GCE.Names())
		time.Sleep(5 * time.Minute)
		if _, err := maintain(t, s, blocking); err != nil || metadataOf(s, "pv-1")[blockKeys] != "true" {
			t.Errorf("the keys are not blocked although the permission is granted: %v", err)
		}
	})
}
