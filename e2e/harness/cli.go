//go:build machine

package harness

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Env returns the environment in which the CLI connects to this cluster.
func (c *Cluster) Env() []string {
	return append(os.Environ(), "PROVISIONR_CONFIG="+filepath.Join(c.Dir, "config.yaml"), "NO_COLOR=1")
}

// CLI runs `provisionr` with args and returns its standard output. The test ends if the command fails.
func (c *Cluster) CLI(args ...string) string {
	c.T.Helper()
	out, err := c.TryCLI(args...)
	if err != nil {
		c.T.Fatalf("provisionr %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// TryCLI is like CLI, but returns a failure as an error, which includes the command's standard error.
func (c *Cluster) TryCLI(args ...string) (string, error) {
	// The limit is longer than any command's --timeout, but shorter than the timeout of go test, which skips all cleanup.
	limit := 45 * time.Minute
	if testing.Short() {
		limit = 20 * time.Minute
	}
	ctx, cancel := context.WithTimeout(c.T.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, cmp.Or(c.CLIBinary, Binary("provisionr")), args...)
	cmd.Env = c.Env()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%w: %s", err, stderr.String())
	}
	return stdout.String(), nil
}

// CLIExitCode runs the CLI and returns its exit code and its combined standard output and standard error.
func (c *Cluster) CLIExitCode(args ...string) (int, string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 20*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, cmp.Or(c.CLIBinary, Binary("provisionr")), args...)
	cmd.Env = c.Env()
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		c.T.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// ExpectOutput runs the CLI and ends the test unless the command succeeds and its output contains want.
func (c *Cluster) ExpectOutput(want string, args ...string) {
	c.T.Helper()
	if out := c.CLI(args...); !strings.Contains(out, want) {
		c.T.Fatalf("provisionr %q does not print %q:\n%s", args, want, out)
	}
}

// ExpectFailure runs the CLI and ends the test unless the command fails and its output contains want.
func (c *Cluster) ExpectFailure(want string, args ...string) {
	c.T.Helper()
	if out, err := c.TryCLI(args...); err == nil || !strings.Contains(out+err.Error(), want) {
		c.T.Fatalf("provisionr %q does not fail with %q: %v\n%s", args, want, err, out)
	}
}

// WaitForOutput repeats a CLI command until it prints the text, and returns that output.
func (c *Cluster) WaitForOutput(text string, args ...string) (out string) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("%q prints %q", args, text), 5*time.Minute, func() (err error) {
		if out, err = c.TryCLI(args...); err != nil || !strings.Contains(out, text) {
			return fmt.Errorf("%v\n%s", err, out)
		}
		return nil
	})
	return out
}

// Eventually polls f until it returns nil. After the timeout, it ends the test with the description what and f's last error. The interval
// grows, because most polls start the CLI, which takes processor time from the machines.
func (c *Cluster) Eventually(what string, within time.Duration, f func() error) {
	c.T.Helper()
	start := time.Now()
	for pause := 100 * time.Millisecond; ; pause = min(pause*5/4, max(1500*time.Millisecond, time.Since(start)/30)) {
		err := f()
		if err == nil {
			return
		}
		if time.Since(start) > within {
			c.T.Fatalf("timed out after %s waiting until %s: %v", within, what, err)
		}
		select {
		case <-time.After(min(pause, within-time.Since(start)+1500*time.Millisecond)):
		case <-c.T.Context().Done():
			c.T.Fatal(c.T.Context().Err())
		}
	}
}

// WriteFile writes a file in the cluster's temporary directory and returns its path.
func (c *Cluster) WriteFile(name, text string) string {
	c.T.Helper()
	path := filepath.Join(c.Dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		c.T.Fatal(err)
	}
	return path
}

// WriteManifest writes a manifest, adapted to the cluster's Debian release, and returns its path. Each call overwrites the same file.
func (c *Cluster) WriteManifest(text string) string {
	c.T.Helper()
	return c.WriteFile("manifest.yaml", c.Debian.adapt(text))
}

// ApplyAndWait applies a manifest and waits up to 19 minutes for the result. A failure ends the test and logs the cluster's events.
func (c *Cluster) ApplyAndWait(text string) {
	c.T.Helper()
	if out, err := c.TryCLI("apply", "-f", c.WriteManifest(text), "--yes", "--timeout", "19m"); err != nil {
		c.T.Fatalf("%v\n%s\n%s", err, out, c.CLI("events"))
	}
}

// ExpectApplyFails applies a manifest, which must end with exit code 1 and print the texts.
func (c *Cluster) ExpectApplyFails(manifest string, texts ...string) {
	c.T.Helper()
	code, out := c.CLIExitCode("apply", "-f", c.WriteManifest(manifest), "--yes", "--timeout", "3m")
	for _, text := range texts {
		if code != 1 || !strings.Contains(out, text) {
			c.T.Fatalf("apply exits with %d, want 1 and %q:\n%s", code, text, out)
		}
	}
}

// SetSecret stores a secret in the cluster.
func (c *Cluster) SetSecret(name, value string) {
	c.T.Helper()
	c.CLI("secret", "set", name, "--from-file", c.WriteFile(name, value))
}

// ShellArgs returns the CLI arguments that run a bash script on the machine in a slot.
func ShellArgs(slot, script string) []string {
	return []string{"exec", "--timeout", "10m", slot, "--", "bash", "-ec", script}
}

// PsqlArgs returns the CLI arguments that run an SQL statement in PostgreSQL on the machine in a slot.
func PsqlArgs(slot, statement string) []string {
	return []string{"exec", slot, "--", "runuser", "-u", "postgres", "--", "psql", "-Atc", statement}
}
