//go:build machine

package rollouts

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/provisionr/provisionr/e2e/harness"
)

// daemon is a row of testdata/daemons/table.yaml: a program from Debian that listens on port 8000, with the unit that Debian ships.
type daemon struct {
	Name     string
	Type     string // simple, notify, forking, wrapper, socket or SysV
	Sample   bool   // it also runs with -short
	Packages []string
	Unit     string
	Part     string // the unit behind a wrapper
	Files    []any  // more entries of the pool
	Services []any

	Path    string // of the configuration
	Config  string // a template that makes the variable mark a part of each answer
	Typo    string // a line with which the program rejects the configuration
	Says    string // its words then
	Request string // what the client sends

	CannotReload bool   `yaml:"cannotReload"`
	Reopens      bool   // it closes its port for a moment when it reloads
	Validate     string // only for reloads, and only if the program would not survive a bad one
	Confirm      string
}

// markPattern matches the marks of configurations. They are numbers, because some daemons can repeat nothing else, and whole
// words, because answers also have random tokens.
var markPattern = regexp.MustCompile(`\b99900\d\d\b`)

// TestDaemons takes daemons that no example uses through good and rejected changes, undo and reboots, while a client uses them.
func TestDaemons(t *testing.T) {
	t.Parallel()
	var table []daemon
	decoder := yaml.NewDecoder(bytes.NewReader(harness.ReadFile(t, "testdata/daemons/table.yaml")))
	decoder.KnownFields(true)
	if err := decoder.Decode(&table); err != nil {
		t.Fatal(err)
	}
	d := harness.StartCluster(t)
	d.DrainQuickly()
	d.DisableBaking() // Each row has a pool of one machine, so baking would double the boots for images that nothing uses.

	// The rows mostly wait, so three run at once whatever -parallel says.
	booted := make(chan struct{}, 3)
	var rows sync.WaitGroup
	for _, row := range table {
		if testing.Short() && !row.Sample {
			continue
		}
		booted <- struct{}{}
		rows.Go(func() {
			defer func() { <-booted }()
			t.Run(row.Name, func(t *testing.T) { row.try(t, d.ForTest(t)) })
		})
	}
	rows.Wait()
}

func (row daemon) try(t *testing.T, d *harness.Cluster) {
	ways := []string{"reload", "restart"}
	if row.CannotReload {
		ways = ways[1:]
	}
	marks := 0
	nextMark := func() string {
		marks++
		return fmt.Sprintf("99900%02d", marks)
	}
	r := &trial{Cluster: d, pool: row.Name, unit: cmp.Or(row.Part, row.Unit), reopens: row.Reopens, unconfirmed: row.Confirm == ""}
	defer r.end()
	first := nextMark()
	r.create(row.manifest(ways[0], first, ""), first, row.Request, markPattern)
	row.checkUnit(d)

	for _, way := range ways {
		good := func() {
			mark := nextMark()
			r.accept(row.manifest(way, mark, ""), way, mark)
		}
		bad := func() { r.reject(row.manifest(way, nextMark(), row.Typo), way, row.Says) }
		r.step(t, way+" good", good)
		// A dependent of a wrapper would be a part that still serves. That is owed a restart, which the other parts get too.
		if testing.Short() || row.Type == "wrapper" {
			r.step(t, way+" rejected", bad)
		} else {
			r.step(t, way+" rejected", func() { r.withDependent(row.Unit, bad) })
		}
		if way == "restart" {
			r.step(t, "workflow in the halt", r.runWorkflow)
		}
		r.step(t, way+" undone", r.undo)
		if testing.Short() && way == "reload" {
			continue // The sample has the other steps only by restart.
		}
		r.step(t, way+" rejected again", bad)
		r.step(t, way+" rejected and rebooted", r.reboot)
		r.step(t, way+" corrected", good)
	}
	if !testing.Short() {
		r.step(t, "reboot", r.reboot)
	}
}

// manifest is the daemon's pool, in which a change of the configuration causes a reload or a restart, as way says.
func (row daemon) manifest(way, mark, lastLine string) string {
	service := map[string]any{"name": row.Unit, way + "On": []string{row.Path}}
	if way == "reload" {
		service["validate"] = row.Validate
	}
	if way == "reload" && row.Confirm != "" {
		service["confirm"], service["render"] = row.Confirm, true
	}
	return row.pool(service, mark, lastLine)
}

// pool is a manifest with the daemon's configuration, and with this entry for its service.
func (row daemon) pool(service map[string]any, mark, lastLine string) string {
	type object = map[string]any
	text, _ := json.Marshal(object{ // It holds only what YAML gave.
		"apiVersion": "provisionr/v1",
		"kind":       "Pool",
		"metadata":   object{"name": row.Name},
		"spec": object{
			"size":      1,
			"os":        object{"distribution": "debian", "release": "12"},
			"packages":  row.Packages,
			"variables": object{"mark": mark},
			"files":     append([]any{object{"path": row.Path, "template": row.Config + lastLine + "\n"}}, row.Files...),
			"services":  append([]any{service}, row.Services...),
			"firewall":  object{"rules": []object{{"name": "client", "ports": []string{"8000"}, "from": []string{"any"}}}},
			"rollout":   object{"healthyFor": "3s"}, // Each row makes many changes, and the default watches each for 10s.
		},
	})
	return string(text)
}

// checkUnit compares the row with what systemd says about the unit.
func (row daemon) checkUnit(d *harness.Cluster) {
	unit := map[string]string{}
	for line := range strings.Lines(d.CLI("exec", row.Name+"-1", "--", "systemctl", "show", row.Unit)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[name] = value
	}
	kind := unit["Type"]
	switch {
	case strings.HasPrefix(unit["SourcePath"], "/etc/init.d/"):
		kind = "SysV"
	case strings.HasSuffix(unit["TriggeredBy"], ".socket"):
		kind = "socket"
	case unit["ConsistsOf"] != "":
		kind = "wrapper"
	}
	if kind != row.Type || (unit["CanReload"] == "no") != row.CannotReload {
		d.T.Errorf("the table is wrong: %s is of type %s, with CanReload=%s", row.Unit, kind, unit["CanReload"])
	}
}
