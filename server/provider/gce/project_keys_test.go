package gce_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/gce"
)

// launchWithAndWithoutKeys launches two machines. The request for web-1 (instance pv-1) allows project-wide SSH keys, like the requests
// of earlier releases. The request for web-2 (pv-2) blocks them, which is the default. Each request is sent by a provider with the
// opposite setting, to show that the request decides.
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
		expect(blocking, "give root on web-1\n", "in pv-1;", "--zone europe-west3-a --metadata block-project-ssh-keys=true")
		expect(allowing, "blocked on web-2\n", "in pv-2;", "block-project-ssh-keys=false")
		s.SetMetadata("pv-1", "block-project-ssh-keys", "TRUE")
		expect(blocking, "all machines block them")
	})
}
