//go:build machine

package machines

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// awaitDashboard waits until every query of the Grafana dashboard has data.
func awaitDashboard(t *testing.T, p *harness.Prometheus) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	text := strings.NewReplacer("$pool", ".+", "$__rate_interval", "5m").Replace(harness.MonitoringExample(t, "dashboard.json"))
	if err := json.Unmarshal([]byte(text), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("the dashboard has %d panels, want at least one: %v", len(dashboard.Panels), err)
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			p.WaitForResult(target.Expr)
		}
	}
}
