package file_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Writing or removing a file of systemd, unlike any other file, must be followed by a daemon-reload. A failed reload is retried by the
// next run, and a successful one is not repeated.
func TestSystemdIsReloadedForItsFiles(t *testing.T) {
	for path, want := range map[string]bool{"/etc/systemd/system/cron.service.d/x.conf": true, "/etc/cron.d/x": false} {
		h, _, units := hosttest.New(t)
		writeAccounts(t, h.Root)
		convergeReloads := func(s *desired.State) bool {
			before := len(units.Log())
			ordered, _ := converge.Order(file.New(s, &h))
			for _, r := range ordered {
				if d, _ := r.Check(t.Context()); !d.Empty() {
					_ = r.Apply(t.Context())
				}
			}
			return slices.Contains(units.Log()[before:], "daemon-reload")
		}
		listed := state(&agentv1.File{Path: path, Source: &agentv1.File_Content{Content: []byte("x")}})
		// First add the file to the manifest, and then remove it.
		for i, s := range []*desired.State{listed, state()} {
			units.Fail("daemon-reload", errors.New("no answer"))
			tried := convergeReloads(s)
			units.Fail("daemon-reload", nil)
			if retried := convergeReloads(s); tried != want || retried != want || convergeReloads(s) {
				t.Errorf("%s, change %d: got a reload: %v, again after its failure: %v; want %v, and none after that", path, i, tried, retried, want)
			}
		}
	}
}
