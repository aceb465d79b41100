//go:build machine

package harness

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

// Prometheus is a real Prometheus that runs the files in examples/monitoring, with shorter intervals.
type Prometheus struct {
	*Cluster
	address string
}

// StartPrometheus starts a Prometheus that scrapes the cluster's first server until the test ends.
func (c *Cluster) StartPrometheus(t *testing.T) *Prometheus {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"prometheus.yml": strings.NewReplacer("127.0.0.1:7443", c.APIAddress(1), "30s", "2s").Replace(MonitoringExample(t, "prometheus.yml")),
		"alerts.yml":     regexp.MustCompile(`for: \w+`).ReplaceAllString(MonitoringExample(t, "alerts.yml"), "for: 0s"),
		"token":          c.CLI("token", "create", "prometheus"),
		"ca.pem":         string(pki.EncodeCerts(c.rootCertificates()...)),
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
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file=prometheus.yml",
		"--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0")
	cmd.Dir, cmd.Stderr = dir, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	p := &Prometheus{Cluster: c}
	c.Eventually("Prometheus listens", 2*time.Minute, func() error {
		text := ReadFile(t, log.Name())
		match := regexp.MustCompile(`Listening on.*address=(\S+)\s`).FindSubmatch(text)
		if match == nil {
			return fmt.Errorf("its log: %s", text)
		}
		p.address = string(match[1])
		return nil
	})
	return p
}

// WaitForResult waits until a query returns at least one series.
func (p *Prometheus) WaitForResult(query string) {
	p.Eventually("Prometheus has a result for "+query, 2*time.Minute, func() error {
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

// MonitoringExample returns the text of a file in examples/monitoring.
func MonitoringExample(t *testing.T, name string) string {
	return string(ReadFile(t, filepath.Join(RepoRoot, "examples/monitoring", name)))
}
