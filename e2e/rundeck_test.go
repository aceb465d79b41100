//go:build machine

package e2e

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

const jobs = `
apiVersion: provisionr/v1
kind: User
metadata: {name: rundeck}
spec: {role: operator}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: slow}
spec:
  steps:
    - name: count
      machines: {names: [app-1], steps: [{script: "echo begun >>/run/begun; sleep 600"}]}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: build}
spec:
  steps:
    - name: build
      rundeck: {url: "%s", job: j, options: {version: "7"}, token: rundeck}
    - name: use
      machines: {names: [app-1], steps: [{run: [echo, "got {{ output \"build\" }}"]}]}
`

// rundeckHost is what docs/rundeck.md has on the host of a Rundeck server.
type rundeckHost struct {
	*dev
	dir string
}

// rundeck follows the set-up of docs/rundeck.md and makes the calls that Rundeck would make. No Rundeck server takes part.
func (d *dev) rundeck(t *testing.T) {
	job := httptest.NewServer(http.HandlerFunc(answerAsJob))
	defer job.Close()
	d.pv("secret", "set", "rundeck", "--from-file", d.write("token", "api-token\n"))
	d.pv("apply", "-f", d.manifest(fmt.Sprintf(jobs, job.URL)), "--yes", "--timeout", "10m")
	h := rundeckHost{dev: d, dir: t.TempDir()}
	d.pv("user", "issue-cert", "rundeck", "--out", h.dir)
	config := fmt.Sprintf("currentContext: main\ncontexts:\n  - {name: main, servers: [%q], caFile: ca.pem, certificate: rundeck.pem, key: rundeck.key}\n", d.api(1))
	if err := os.WriteFile(filepath.Join(h.dir, "config.yaml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	t.Run("nodes", func(t *testing.T) { h.nodes(t) })
	t.Run("a command on a machine", func(t *testing.T) {
		// Rundeck splits its setting at blanks, and puts the whole command in place of ${exec.command}.
		out, err := h.command("ssh", "app-1", "--", "id -un; sudo -n id -un; echo 'a  b'").Output()
		if string(out) != "rundeck\nroot\na  b\n" {
			t.Errorf("%q %v", out, err)
		}
		if err := h.command("ssh", "app-1", "--", "exit 7").Run(); err == nil || err.Error() != "exit status 7" {
			t.Errorf("a command that fails: %v", err)
		}
	})
	t.Run("a script on a machine", func(t *testing.T) {
		script := filepath.Join(h.dir, "31-app-1-dispatch-script.tmp.sh")
		if err := os.WriteFile(script, []byte("#!/bin/sh\necho \"$1\"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		copied := h.process("sh", "-c", "provisionr ssh app-1 -- 'cat >/tmp/script.sh' <"+script)
		if out, err := copied.CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%q %v", out, err)
		}
		if out, err := h.command("ssh", "app-1", "--", "chmod +x /tmp/script.sh; /tmp/script.sh done").Output(); string(out) != "done\n" {
			t.Errorf("%q %v", out, err)
		}
	})
	t.Run("a job step that is aborted", func(t *testing.T) { h.aborted(t) })
	t.Run("a workflow step that is a job", func(t *testing.T) {
		if out := d.pv("workflow", "run", "build"); !strings.Contains(out, "app-1: got built 7") {
			t.Errorf("it says:\n%s", out)
		}
	})
}

// answerAsJob imitates the API of a Rundeck server with one job.
func answerAsJob(w http.ResponseWriter, r *http.Request) {
	answers := map[string]any{
		"/api/21/execution/7":        map[string]any{"id": 7, "status": "succeeded"},
		"/api/21/execution/7/output": map[string]any{"entries": []any{map[string]any{"log": "built 7"}}},
	}
	answer := answers[r.URL.Path]
	if r.URL.Path == "/api/21/job/j/run" {
		var asked struct{ Options map[string]string }
		if json.NewDecoder(r.Body).Decode(&asked) == nil && asked.Options["version"] == "7" {
			answer = map[string]any{"id": 7, "status": "running"}
		}
	}
	if answer == nil || r.Header.Get("X-Rundeck-Auth-Token") != "api-token" {
		w.WriteHeader(http.StatusForbidden)
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// command runs the CLI as a job step would.
func (h rundeckHost) command(args ...string) *exec.Cmd {
	return h.process(binary("provisionr"), args...)
}

func (h rundeckHost) process(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(h.t.Context(), name, args...)
	cmd.Env = append(os.Environ(), "PROVISIONR_CONFIG="+filepath.Join(h.dir, "config.yaml"), "RD_JOB_EXECID=31",
		"PATH="+filepath.Join(repo, "bin")+":"+os.Getenv("PATH"))
	return cmd
}

func (h rundeckHost) nodes(t *testing.T) {
	token := strings.TrimSpace(h.pv("token", "create", "rundeck-nodes", "--user", "rundeck", "--role", "viewer"))
	if strings.Trim(token, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._~-") != "" {
		t.Error("the token does not fit into an address")
	}
	ca, err := os.ReadFile(filepath.Join(h.dir, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	get := func(format, tag string) (*http.Response, string) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://rundeck:"+token+"@"+h.api(1)+"/rundeck/nodes?format="+format, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("If-None-Match", tag)
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp, string(body)
	}
	for format, want := range map[string]string{"json": `"username":"rundeck"`, "yaml": `"nodename":"app-1"`, "xml": `<node description="machine of pool app"`} {
		// The machine that the previous test retired may leave the list between the two requests.
		h.eventually("the unchanged list is not sent again as "+format, time.Minute, func() error {
			first, body := get(format, "")
			if first.StatusCode != http.StatusOK || !strings.Contains(body, want) {
				t.Fatalf("%s: %s\n%s", format, first.Status, body)
			}
			if second, _ := get(format, first.Header.Get("ETag")); second.StatusCode != http.StatusNotModified {
				return errors.New(second.Status)
			}
			return nil
		})
	}
}

// aborted kills a job step as a crash of Rundeck would, starts it again with the same key, and aborts it with SIGTERM as Rundeck does.
func (h rundeckHost) aborted(t *testing.T) {
	step := func() (*exec.Cmd, *bufio.Reader) {
		cmd := h.command("workflow", "run", "slow", "--key", "rundeck-31", "--follow", "--cancel-on-signal")
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewReader(out)
		if line, err := lines.ReadString('\n'); line != "RUNDECK:DATA:run=slow-1\n" {
			t.Errorf("it begins with %q %v", line, err)
		}
		return cmd, lines
	}
	lost, _ := step()
	h.eventually("the machine is at work", time.Minute, func() error {
		_, err := h.try("exec", "app-1", "--", "test", "-e", "/run/begun")
		return err
	})
	if err := lost.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = lost.Wait()
	again, lines := step()
	if err := again.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	rest, _ := io.ReadAll(lines)
	if err := again.Wait(); err == nil || err.Error() != "exit status 3" {
		t.Errorf("it ended with %v:\n%s", err, rest)
	}
	h.runShows("slow-1", "run slow-1 is cancelled")
	if got := h.pv("exec", "app-1", "--", "sh", "-c", "cat /run/begun; pgrep -fx 'sleep 600' || true"); got != "begun\n" {
		t.Errorf("on the machine: %q", got)
	}
}
