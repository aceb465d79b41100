package starts_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	unit      = "zookeeper.service"
	conf      = "/etc/zoo.cfg"
	otherConf = "/etc/zoo.log"
)

var up, down = host.Unit{Load: "loaded", Active: "active"}, host.Unit{Load: "loaded", Active: "failed"}

// newRunningUnit returns a fake host on which the unit was started with two files that contain "old".
func newRunningUnit(t *testing.T) (*host.Host, *hosttest.Units, *starts.Pool) {
	t.Helper()
	h, _, u := hosttest.New(t)
	u.Set(unit, up)
	hosttest.Write(t, h, conf, "old")
	hosttest.Write(t, h, otherConf, "old")
	recordStart(t, &h)
	return &h, u, starts.Of(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{
		{Name: unit, Running: true, RestartOn: []string{conf, otherConf}},
		{Name: "zookeeper.timer", Running: true, RestartOn: []string{conf, otherConf}},
	}}}, &h)
}

// recordStart records that the unit was started with the current files.
func recordStart(t *testing.T, h *host.Host) {
	t.Helper()
	now, err := starts.Hash(h, []string{conf, otherConf})
	if err == nil {
		err = starts.New(h).Put(unit, now)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func restarted(t *testing.T, p *starts.Pool, file, content string) string {
	t.Helper()
	units, err := p.Restarted(t.Context(), file, starts.Sum([]byte(content)))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(units, " ")
}

func TestWhatAFileRestarts(t *testing.T) {
	h, u, p := newRunningUnit(t)
	if got := restarted(t, p, conf, "new"); got != unit {
		t.Errorf("new content restarts %q, want %s", got, unit)
	}
	if got := restarted(t, p, "/etc/other", "new"); got != "" {
		t.Errorf("an unwatched file restarts %q, want nothing", got)
	}
	hosttest.Write(t, *h, conf, "edited by hand")
	if got := restarted(t, p, conf, "old"); got != "" {
		t.Errorf("restoring the content that the unit started with restarts %q, want nothing", got)
	}
	u.Set(unit, down)
	if got := restarted(t, p, conf, "new"); got != "" {
		t.Errorf("with the unit down %q is restarted", got)
	}
}

// A stopped unit may start while the files of one change are being written. Once the first file is written, the remaining files must
// not wait for permission to restart the unit.
func TestPartlyWrittenChangeIsCompleted(t *testing.T) {
	h, u, p := newRunningUnit(t)
	u.Set(unit, down)
	if err := p.Begin(t.Context(), conf, starts.Sum([]byte("new"))); err != nil {
		t.Fatal(err)
	}
	u.Set(unit, up)
	if got := restarted(t, p, otherConf, "new"); got != unit {
		t.Errorf("before anything was written: restarts %q, want %s", got, unit)
	}
	hosttest.Write(t, *h, conf, "new")
	if got := restarted(t, p, otherConf, "new"); got != "" {
		t.Errorf("half of the change is on the disk, and the rest waits for %q", got)
	}
	if begun, err := starts.New(h).Begun(unit, []string{otherConf}); begun || err != nil {
		t.Errorf("Begun without the written file = %v, %v, want false", begun, err)
	}
	recordStart(t, h)
	if got := restarted(t, p, otherConf, "new"); got != unit {
		t.Errorf("after the restart: restarts %q, want %s", got, unit)
	}
	if conffile.Exists(h, "/var/lib/provisionr-agent/begun.json") {
		t.Error("begun.json still exists after the restart")
	}
}

func TestWhatRuns(t *testing.T) {
	_, u, p := newRunningUnit(t)
	if got, serves, err := p.Serving(t.Context()); !serves || !slices.Equal(got, []string{unit}) || err != nil {
		t.Errorf("Serving = %q, %v, want %s", got, err, unit)
	}
	u.Set(unit, down)
	if got, serves, err := p.Serving(t.Context()); serves || len(got) > 0 || err != nil {
		t.Errorf("with the unit down: %q, %v, want none", got, err)
	}
	none := starts.Of(&desired.State{Pool: &agentv1.PoolComponent{}}, nil)
	if got, serves, err := none.Serving(t.Context()); !serves || err != nil {
		t.Errorf("a pool without services: %q, %v, want it assumed to run something", got, err)
	}
}

func TestWhoRunsCodeFromADownload(t *testing.T) {
	h, u, p := newRunningUnit(t)
	u.Set(unit, host.Unit{Load: "loaded", Active: "active", MainPID: 42})
	hosttest.Write(t, *h, "/proc/42/maps", "5581-5582 r-xp 00000000 fe:00 12 /opt/zk/bin/zk\n7f00-7f01 r--p 00000000 fe:00 12 /opt/data/x\n")
	// The process executes /opt/zk/bin/zk. /opt/z is only a prefix of its name, and /opt/data/x is mapped without execute permission.
	for path, want := range map[string]int{"/opt/zk/bin/zk": 1, "/opt/zk": 1, "/opt/z": 0, "/opt/data": 0} {
		if units, err := p.Using(t.Context(), path); len(units) != want || err != nil {
			t.Errorf("Using(%s) = %q, %v, want %d units", path, units, err, want)
		}
	}
}
