//go:build machine

package guests

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

var programsDir = flag.String("programs", "../../bin", "the directory with provisionr and its agent")

// waitTimeout is the timeout of each wait. It exceeds a pool's default deadlines, so that a slow machine fails by those deadlines
// first.
const waitTimeout = 15 * time.Minute

// A cluster is a Provisionr server in the test's network namespace, with helpers that run the CLI against it.
type cluster struct {
	t *testing.T
	// dir has the programs, the data, the log and the user's context.
	dir string
}

// startCluster runs a server with the credentials of the clouds, until the test ends.
func startCluster(t *testing.T, w *testEnv, clouds ...*runningCloud) *cluster {
	c := &cluster{t: t, dir: t.TempDir()}
	c.installPrograms(w.mirrorFingerprint())
	server := c.command("dev", "--no-local", "--data", c.path("data"))
	for _, cloud := range clouds {
		server.Args = append(server.Args, "--network-host", cloud.profile.Name+"="+serversAddress)
		server.Env = append(server.Env, cloud.Account.Env...)
	}
	log, err := os.Create(c.path("server.log"))
	c.must(err)
	defer log.Close()
	server.Stdout, server.Stderr = log, log
	c.must(server.Start())
	exited := make(chan error, 1)
	go func() { exited <- server.Wait(); close(exited) }()
	t.Cleanup(func() {
		<-exited // The end of the test's context has killed it.
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("the end of the server's log:\n%s", text[max(0, len(text)-8<<10):])
		}
	})
	c.eventually("the server is ready", func() error {
		if len(exited) > 0 {
			t.Fatalf("the server has ended: %v", <-exited)
		}
		_, err := os.Stat(c.path("data/ready"))
		return err
	})
	w.storePackages(c.path("data/s1/files"))
	t.Logf("to look around: PROVISIONR_CONFIG=%s nsenter -t %d -n %s status", c.path("config.yaml"), server.Process.Pid, server.Path)
	return c
}

// installPrograms copies the binaries and patches one trusted key in them. Servers store a pool's packages only if the distribution has
// signed them, and the trusted keys are compiled in. The test's mirror cannot sign as Debian, so its fingerprint replaces that of
// Debian 11's key, which these tests do not need.
func (c *cluster) installPrograms(mirrorFingerprint string) {
	const debian11ReleaseKey = "A4285295FC7B1A81600062A9605C66F00D6C9793"
	if len(mirrorFingerprint) != len(debian11ReleaseKey) {
		c.t.Fatalf("the mirror's fingerprint %q does not have 40 digits", mirrorFingerprint)
	}
	for _, name := range []string{"provisionr", "provisionr-agent-amd64"} {
		program, err := os.ReadFile(filepath.Join(*programsDir, name))
		c.must(err)
		c.must(os.WriteFile(c.path(name), bytes.ReplaceAll(program, []byte(debian11ReleaseKey), []byte(mirrorFingerprint)), 0o755))
	}
}

// forTest returns the cluster for use in a subtest.
func (c *cluster) forTest(t *testing.T) *cluster { return &cluster{t: t, dir: c.dir} }

// step runs a subtest that later ones depend on. The parent test continues after t.Error in the subtest, but stops after t.Fatal.
func (c *cluster) step(t *testing.T, name string, run func(*cluster)) {
	finished := false
	passed := t.Run(name, func(t *testing.T) {
		inSubtest := c.forTest(t)
		defer inSubtest.explainFailure()
		run(inSubtest)
		finished = true
	})
	if !passed && !finished {
		t.FailNow()
	}
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// command prepares a run of provisionr. It inherits neither credentials nor proxies from whoever runs the test.
func (c *cluster) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), c.path("provisionr"), args...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "PROVISIONR_CONFIG=" + c.path("config.yaml"), "AWS_EC2_METADATA_DISABLED=true",
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// tryCLI runs provisionr and returns its standard output. An error has all that it printed.
func (c *cluster) tryCLI(args ...string) (string, error) {
	var stdout, stderr strings.Builder
	cmd := c.command(args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("provisionr %s: %w\n%s%s", strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

// foundChanges reports whether the error of a plan or a dry run only says that there is something to change.
func foundChanges(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == 2
}

// cli is like tryCLI, but an error ends the test.
func (c *cluster) cli(args ...string) string {
	c.t.Helper()
	out, err := c.tryCLI(args...)
	c.must(err)
	return out
}

// cliWithProgress runs a command that waits, and shows its progress. The test goes on after a failure, because boots are too slow to waste.
func (c *cluster) cliWithProgress(args ...string) {
	c.t.Helper()
	cmd := c.command(append(args, "--timeout", waitTimeout.String())...)
	cmd.Stdout = c.t.Output()
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		c.t.Errorf("provisionr %s: %v", strings.Join(args, " "), err)
	}
}

// decode runs a command and reads its output as JSON.
func (c *cluster) decode(into any, args ...string) {
	c.t.Helper()
	c.must(json.Unmarshal([]byte(c.cli(append(args, "-o", "json")...)), into))
}

// eventually repeats f until it succeeds, and logs what it waits for once a minute. It pauses long, to leave the processors to the guests.
func (c *cluster) eventually(what string, f func() error) {
	c.t.Helper()
	deadline, logged := time.Now().Add(waitTimeout), time.Now()
	for {
		switch err := f(); {
		case err == nil:
			return
		case time.Now().After(deadline):
			c.t.Fatalf("waited %v in vain until %s: %v", waitTimeout, what, err)
		case time.Since(logged) > time.Minute:
			c.t.Logf("waiting until %s: %v", what, err)
			logged = time.Now()
		}
		time.Sleep(5 * time.Second)
	}
}
