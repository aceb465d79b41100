package download

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/agent/host/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestInterruptedExchangeIsFinished(t *testing.T) {
	for name, swapped := range map[string]bool{"before the swap": false, "after the swap": true} {
		t.Run(name, func(t *testing.T) {
			h, _, _ := hosttest.New(t)
			pool := &agentv1.PoolComponent{Files: []*agentv1.File{{Path: "/opt/app/lib"}}}
			d := nested(t, &h, pool, honest...)
			settle(t, d)
			hosttest.Write(t, h, "/opt/app/lib/a", "written")
			hosttest.Write(t, h, "/opt/fresh/lib/a", "from the new archive")
			dir, err := os.OpenRoot(filepath.Join(h.Root, "opt"))
			if err != nil {
				t.Fatal(err)
			}
			defer dir.Close()
			aside, err := d.beginExchange(dir, "fresh", "app", *d.seen.note)
			if err == nil && swapped {
				err = swap(dir, aside, "app")
			}
			if err != nil {
				t.Fatal(err)
			}

			settle(t, nested(t, &h, pool, honest...))
			if data, err := h.ReadFile("/opt/app/lib/a"); string(data) != "written" {
				t.Errorf("the listed file: %q, %v", data, err)
			}
			if found, _ := filepath.Glob(filepath.Join(h.Root, "opt/*")); len(found) != 1 {
				t.Errorf("left behind: %v", found)
			}
		})
	}
}

func TestStrandedDataIsReportedAndNotCopiedAgain(t *testing.T) {
	h, _, _ := hosttest.New(t)
	pool := &agentv1.PoolComponent{Files: []*agentv1.File{{Path: "/opt/app/lib"}}}
	settle(t, nested(t, &h, pool, honest[:2]...))
	hosttest.Write(t, h, "/opt/app/lib", "a file where the next archive has a directory")
	for range 3 {
		if err := nested(t, &h, pool, honest...).Apply(t.Context()); !errs.Is(err, errs.Conflict) || errs.HintOf(err) == "" {
			t.Fatalf("got %v, want a conflict with a remedy", err)
		}
	}
	found, _ := filepath.Glob(filepath.Join(h.Root, "opt/app.added-*"))
	if len(found) != 1 {
		t.Fatalf("beside the target: %v", found)
	}
	if err := os.RemoveAll(found[0]); err != nil {
		t.Fatal(err)
	}
	settle(t, nested(t, &h, pool, honest...))
}
