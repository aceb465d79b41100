//go:build linux

// Benchfleet measures what a server's work costs as its fleet grows. Start it with tools/bench-fleet, which describes its settings.
//
// The server is the real binary. The machines are slots of a static provider, adopted through the API, and their agents (package
// simulated) run in child processes, so they outlive the server. The bare gRPC server that it is compared with is another child.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// maxMachines is what the addresses of the machines' network allow, with room for additions.
	maxMachines = 50000
	// spareDescriptors are those that a server needs besides one for each agent.
	spareDescriptors = 1000
)

// settings contains the command-line flags, which parseFlags describes.
type settings struct {
	binary, profiles string
	// referenceBinary is a second server to compare with, or empty.
	referenceBinary string
	// serverDir is on a disk and machinesDir in memory. The caller removes both.
	serverDir, machinesDir string
	sizes                  []int
	pools                  int
	scenarios              []string
	limit                  time.Duration
	// nice is the niceness of the agents.
	nice int
	// minute is the duration of a simulated minute, which trial runs shorten. The scenario "day" has one round per minute.
	minute time.Duration
	rounds int
}

func main() {
	if len(os.Args) == 2 && os.Args[1] == childArgument {
		serveParent()
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	s, err := parseFlags()
	if err == nil {
		err = run(ctx, s)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench-fleet:", err)
		os.Exit(1)
	}
}

func parseFlags() (s settings, err error) {
	flag.StringVar(&s.binary, "server", "", "the server's binary, with its agent beside it")
	flag.StringVar(&s.referenceBinary, "reference", "", "another server's binary to compare with")
	flag.StringVar(&s.serverDir, "server-dir", "", "directory for the server's data")
	flag.StringVar(&s.machinesDir, "machines-dir", "", "directory for the machines' files")
	flag.StringVar(&s.profiles, "profiles", "", "directory for the server's profiles and log")
	flag.IntVar(&s.pools, "pools", 1, "number of pools that share the machines")
	flag.DurationVar(&s.limit, "limit", 10*time.Minute, "time limit of each scenario")
	flag.DurationVar(&s.minute, "minute", time.Minute, "length of a minute of idle and day")
	flag.IntVar(&s.nice, "nice", 10, "niceness of the agents")
	flag.IntVar(&s.rounds, "day", 10, "minutes of the day")
	sizes := flag.String("sizes", "", "numbers of machines")
	selected := flag.String("scenarios", "", "scenarios to run (default: all but stall, return and day)")
	flag.Parse()
	for word := range strings.FieldsSeq(*sizes) {
		size, err := strconv.Atoi(word)
		if err != nil || s.pools < 1 || size < s.pools || size > maxMachines || size%s.pools != 0 {
			return s, fmt.Errorf("cannot divide %q machines among %d pools: give a multiple, at most %d", word, s.pools, maxMachines)
		}
		s.sizes = append(s.sizes, size)
	}
	slices.Sort(s.sizes)
	if s.sizes = slices.Compact(s.sizes); len(s.sizes) == 0 {
		return s, errors.New("no size is given")
	}
	var descriptors syscall.Rlimit
	needed := uint64(slices.Max(s.sizes) + spareDescriptors)
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &descriptors); err == nil && descriptors.Max < needed {
		return s, fmt.Errorf("the server needs %d file descriptors and may have %d: raise ulimit -Hn", needed, descriptors.Max)
	}
	if s.rounds < minRounds || s.minute <= 0 || s.minute > time.Minute {
		return s, fmt.Errorf("the day needs at least %d minutes, and a minute must last between 0 and 60 s", minRounds)
	}
	var known []string
	for _, one := range scenarios() {
		known = append(known, one.name)
	}
	if s.scenarios = strings.Fields(*selected); len(s.scenarios) == 0 {
		s.scenarios = slices.DeleteFunc(slices.Clone(known), func(name string) bool { return name == "stall" || name == "return" || name == "day" })
	}
	for _, name := range s.scenarios {
		if !slices.Contains(known, name) {
			return s, fmt.Errorf("there is no scenario %q: choose from %s", name, strings.Join(known, " "))
		}
	}
	if slices.Contains(s.scenarios, "day") && (s.pools < 2 || s.sizes[0]/s.pools < minDayPool) {
		return s, fmt.Errorf("the day needs at least 2 pools of %d machines: set POOLS and SIZES", minDayPool)
	}
	// These scenarios report ratios to the baseline, which the scenario "bare" measures.
	for _, compared := range []string{"memory", "restart"} {
		if slices.Contains(s.scenarios, compared) {
			s.scenarios = append(s.scenarios, "bare")
		}
	}
	if s.profiles != "" {
		err = os.MkdirAll(s.profiles, 0o755)
	}
	return s, err
}

func run(ctx context.Context, s settings) error {
	var all, references []*results
	var failures error
	for _, size := range s.sizes {
		r := newResults(size, s.pools)
		if err := runSize(ctx, s, r); err != nil {
			return err
		}
		all, failures = append(all, r), errors.Join(failures, r.failure)
		if s.referenceBinary == "" {
			continue
		}
		other, reference := s, newResults(size, s.pools)
		other.binary, reference.label, reference.reference = s.referenceBinary, r.label+"_reference", true
		if err := runSize(ctx, other, reference); err != nil {
			return err
		}
		r.printRatios(reference)
		references = append(references, reference)
	}
	printGrowth(references)
	printGrowth(all)
	return failures
}

// runSize runs the scenarios on a new cluster. A scenario that fails is reported as a missed goal, not returned as an error.
func runSize(ctx context.Context, s settings, r *results) error {
	f, err := newFleet(ctx, s, r)
	if err != nil {
		return err
	}
	defer func() { f.print("memory_peak", f.close()*1024/1e6, "MB", 1500) }()
	for _, one := range scenarios() {
		required := one.name == "apply"
		if !required && !slices.Contains(s.scenarios, one.name) {
			continue
		}
		progress("%s: %s", r.label, one.name)
		limit := s.limit
		if one.name == "day" {
			limit += time.Duration(s.rounds) * s.minute
		}
		limited, cancel := context.WithTimeout(ctx, limit)
		err := f.runScenario(limited, one)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		f.checkPlans(ctx)
		if err == nil {
			continue
		}
		progress("%s: %s did not finish: %v", r.label, one.name, err)
		printResult(one.name+"_finished_"+r.label, 0, "runs", "1", false)
		if required {
			break
		}
	}
	return nil
}

func progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%s %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
