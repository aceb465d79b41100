package law

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestLayers checks that a package below server imports only those of its own layer and of earlier ones. NAME/* stands for all
// packages below NAME.
func TestLayers(t *testing.T) {
	layers := []struct{ name, packages string }{
		{"foundation", "state feature seal alpn audit boot provider"},
		{"derivation", "poolview replacement change scaling dnszone reach crossing desired plan why watch fsm/rules reconcile/planner bake/recipe"},
		{"replication", "fsm consensus ca member cluster"},
		{"action", "reconcile bake provider/* inquiry session fleet workflow runlog zonekeys notify backup"},
		{"service", "auth signin api rest console console/* metrics tracing"},
		{"wiring", "."},
	}
	layerOf := func(importPath string) int {
		name, _ := filepath.Rel(module+"server", importPath)
		top, _, nested := strings.Cut(name, "/")
		for i, layer := range layers {
			if names := strings.Fields(layer.packages); slices.Contains(names, name) || nested && slices.Contains(names, top+"/*") {
				return i
			}
		}
		t.Fatalf("%s is in no layer", importPath)
		return 0
	}
	for _, p := range packages(t) {
		if !below(p.ImportPath, "server") {
			continue
		}
		own := layerOf(p.ImportPath)
		for _, imported := range p.Imports {
			if below(imported, "server") && layerOf(imported) > own {
				t.Errorf("%s (%s) imports %s (%s)", p.ImportPath, layers[own].name, imported, layers[layerOf(imported)].name)
			}
		}
	}
}

// TestPure checks that the packages which decide and explain have no I/O, clock or randomness, and stand only on each other and on
// the values of a few more.
func TestPure(t *testing.T) {
	pure := []string{
		"server/poolview", "server/change", "server/reach", "server/crossing", "server/plan", "server/why", "server/watch",
		"server/reconcile/planner", "server/fsm/rules", "server/feature", "server/replacement",
	}
	given := append([]string{"server/state", "server/dnszone", "server/provider", "server/scaling"}, pure...)
	impure := regexp.MustCompile(`"(os|os/\w+|net/http|syscall|log/slog|(crypto|math)/rand.*|google.golang.org/grpc.*)"|net\.(Dial|Listen|Lookup)|time\.(Now|Since|Until|Sleep)\(|timestamppb\.Now\(`)
	for _, p := range packages(t) {
		if !slices.Contains(pure, strings.TrimPrefix(p.ImportPath, module)) {
			continue
		}
		for _, imported := range p.Imports {
			if below(imported, "server") && !slices.Contains(given, strings.TrimPrefix(imported, module)) {
				t.Errorf("%s imports %s, which is not pure", p.ImportPath, imported)
			}
		}
		for _, name := range p.GoFiles {
			source, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if found := impure.Find(source); found != nil {
				t.Errorf("%s/%s uses %s", p.ImportPath, name, found)
			}
		}
	}
}
