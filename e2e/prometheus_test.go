//go:build machine

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/pki"
)

// prometheus is a real Prometheus that runs the files in examples/monitoring, with shorter intervals.
type prometheus struct {
	*dev
	address string
}

func monitoringExample(t *testing.T, name string) string {
	return string(read(t, filepath.Join(repo, "examples/monitoring", name)))
}

func (d *dev) startPrometheus(t *testing.T) *prometheus {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"prometheus.yml": strings.NewReplacer("127.0.0.1:7443", d.api(1), "30s", "2s").Replace(monitoringExample(t, "prometheus.yml")),
		"alerts.yml":     regexp.MustCompile(`for: \w+`).ReplaceAllString(monitoringExample(t, "alerts.yml"), "for: 0s"),
		"token":          d.pv("token", "create", "prometheus"),
		"ca.pem":         string(pki.EncodeCerts(d.roots()...)),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0")
	cmd.Dir, cmd.Stderr = dir, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	p := &prometheus{dev: d}
	d.eventually("Prometheus listens", 2*time.Minute, func() error {
		text := read(t, log.Name())
		match := regexp.MustCompile(`Listening on.*address=(\S+)\s`).FindSubmatch(text)
		if match == nil {
			return fmt.Errorf("its log: %s", text)
		}
		p.address = string(match[1])
		return nil
	})
	return p
}

// awaitResult waits until a query returns at least one series.
func (p *prometheus) awaitResult(query string) {
	p.eventually("Prometheus has a result for "+query, 2*time.Minute, func() error {
		resp, err := http.PostForm("http://"+p.address+"/api/v1/query", url.Values{"query": {query}})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var answer struct {
			Error string
			Data  struct{ Result []any }
		}
		if json.NewDecoder(resp.Body).Decode(&answer) != nil || len(answer.Data.Result) == 0 {
			return fmt.Errorf("no series: %s %s", resp.Status, answer.Error)
		}
		return nil
	})
}

// awaitDashboard waits until every query of the Grafana dashboard has data.
func (p *prometheus) awaitDashboard(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	text := strings.NewReplacer("$pool", ".+", "$__rate_interval", "5m").Replace(monitoringExample(t, "dashboard.json"))
	if err := json.Unmarshal([]byte(text), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("%d panels: %v", len(dashboard.Panels), err)
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			p.awaitResult(target.Expr)
		}
	}
}
