package providertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// CrashConfig configures [Crash]. All fields are required.
type CrashConfig struct {
	// Config is passed as JSON to the open function of [CrashMain].
	Config any
	// Request returns the launch request of the nth machine.
	Request func(n int) provider.LaunchRequest
	// Open returns a new provider on the same data, as after a restart.
	Open func() provider.Provider
	// Terminating reports whether the termination of a machine has begun.
	Terminating func(machineID string) bool
	// Paths returns the files that must not outlive a machine.
	Paths func(machineID string) []string
	// Want lists the states in which a kill must leave a machine at least once. "" means that the machine is absent, and "terminating"
	// that its termination had begun.
	Want []provider.State
}

const crashCommand = "crash-child"

// CrashMain runs the process that [Crash] kills, and exits. In any other process it returns at once. Call it from TestMain.
func CrashMain[C any](open func(C) (provider.Provider, error)) {
	if len(os.Args) != 4 || os.Args[1] != crashCommand {
		return
	}
	var config C
	var launch provider.LaunchRequest
	if err := errors.Join(json.Unmarshal([]byte(os.Args[2]), &config), json.Unmarshal([]byte(os.Args[3]), &launch)); err != nil {
		log.Fatal(err)
	}
	p, err := open(config)
	if err == nil {
		_, err = p.Launch(context.Background(), launch)
	}
	if err == nil {
		err = p.Terminate(context.Background(), launch.Request.GetMachineId(), "")
	}
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// Crash tests a provider that runs machines on this host. It kills a server at moments spread over a launch and the termination
// that follows, and checks that a new server can finish both. Timing decides what a kill interrupts, so it continues until it has
// seen every wanted state.
func Crash(t *testing.T, c CrashConfig) {
	minKills, maxKills := 25, 100
	if testing.Short() {
		minKills = 6
	}
	outcomes := map[provider.State]int{}
	unseen := func(s provider.State) bool { return outcomes[s] == 0 }
	var fullRunTime time.Duration
	for n := 0; n < minKills || slices.ContainsFunc(c.Want, unseen); n++ {
		if n == maxKills {
			t.Fatalf("%d kills left %v, want each of %q", n, outcomes, c.Want)
		}
		launch := c.Request(n)
		// The fractional parts of multiples of the golden ratio are spread evenly between 0 and 1, however many there are.
		fraction := math.Mod(float64(n)*math.Phi, 1)
		delay := time.Duration(float64(fullRunTime) * fraction)
		if n%10 == 0 {
			delay = 0 // Measure an uninterrupted run again, because the host's load changes.
		}
		if took := c.runServer(t, launch, delay); delay == 0 {
			fullRunTime = took
		}
		p, id := c.Open(), launch.Request.GetMachineId()
		state := new(run).list(t, p)[id].State
		outcomes[state]++
		switch instance, err := p.Launch(t.Context(), launch); {
		case c.Terminating(id):
			outcomes["terminating"]++
			wantErrorKind(t, fmt.Sprintf("killed after %v: launching a machine that was being terminated", delay), err, provider.Unknown)
		case err != nil:
			t.Fatalf("killed after %v, was %q: %v", delay, state, err)
		case instance.State != provider.Running && state != provider.Stopped:
			t.Errorf("killed after %v, was %q: launched again it is %s, want running", delay, state, instance.State)
		}
		if err := p.Terminate(t.Context(), id, ""); err != nil {
			t.Fatalf("killed after %v: %v", delay, err)
		}
		for _, path := range c.Paths(id) {
			if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("killed after %v: %s is left: %v", delay, path, err)
			}
		}
	}
}

// runServer runs [CrashMain] in a child process, kills it after the delay unless that is zero, and returns how long it ran.
func (c CrashConfig) runServer(t *testing.T, launch provider.LaunchRequest, delay time.Duration) time.Duration {
	config, errConfig := json.Marshal(c.Config)
	request, errRequest := json.Marshal(launch)
	child := exec.CommandContext(t.Context(), "/proc/self/exe", crashCommand, string(config), string(request))
	began := time.Now()
	if err := errors.Join(errConfig, errRequest, child.Start()); err != nil {
		t.Fatal(err)
	}
	if delay > 0 {
		defer time.AfterFunc(delay, func() { _ = child.Process.Kill() }).Stop() // it may have exited already
	}
	if err := child.Wait(); err != nil && delay == 0 {
		t.Fatalf("the server failed without being killed: %v", err)
	}
	return time.Since(began)
}
