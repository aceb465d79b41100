package main

import (
	"fmt"
	"slices"
	"strings"
)

// A step is a set of tests that one go test command runs. The Makefile says in which order the steps run.
type step struct {
	name    string
	selects func(test) bool
	tags    string
	format  string // How gotestsum shows progress: a line for each package or for each test.
	flags   string
}

// steps are tuned for two cores, because tests on machines have deadlines. `make test` compiles no cloud's SDK.
var steps = []step{
	{"quick", func(t test) bool { return t.tags == nil && t.tier == quick }, "noclouds", "pkgname", ""},
	{"main-job", inLane(quick, "booted"), "machine,noclouds", "testname", "-timeout 30m"},
	{"failover", inLane(quick, "alone"), "machine,noclouds", "testname", ""},

	// CI runs quick-unraced in place of quick, so that no test runs twice.
	{"quick-unraced", func(t test) bool { return t.tags == nil && t.tier == quick && !t.race }, "noclouds", "pkgname", ""},
	{"slow", func(t test) bool { return t.tags == nil && t.tier == ci && !t.race }, "", "pkgname", "-timeout 20m"},
	{"race", func(t test) bool { return t.tags == nil && t.tier <= ci && t.race }, "", "pkgname", "-race -timeout 20m"},

	// These tests run programs such as apt and BIND, and boot nothing.
	{"programs", inLane(ci, ""), "machine", "pkgname", "-timeout 40m -p 2"},
	// These change the host's settings and compare them afterwards, or cannot bear load.
	{"alone", inLane(ci, "alone"), "machine", "pkgname", "-timeout 40m -p 1"},
	// These spend minutes waiting for watchdogs or for an emulated machine, so they run beside timed and booted.
	{"waits", inLane(ci, "waits"), "machine", "testname", "-timeout 40m -parallel 2"},
	// These compare timings, so they finish before booted starts.
	{"timed", inLane(ci, "timed"), "machine", "testname", "-timeout 40m -p 1 -parallel 1"},
	{"booted", inLane(ci, "booted"), "machine", "testname", "-timeout 40m -p 4 -parallel 1"},
	// Java and Chromium keep two cores busy and would starve tests with deadlines, so these run last.
	{"heavy", inLane(ci, "heavy"), "machine", "testname", "-timeout 40m -p 2 -parallel 1"},
}

func inLane(tier tier, lane string) func(test) bool {
	return func(t test) bool {
		return t.tags != nil && t.tier == tier && t.lane == lane
	}
}

// stepsOf returns the names of the steps that run a test.
func stepsOf(t test) (names []string) {
	for _, s := range steps {
		if s.selects(t) {
			names = append(names, s.name)
		}
	}
	return names
}

// stepCommands returns the commands of a step. Each leaves a record in bin/tests, from which tools/stages reports the times.
func stepCommands(tests []test, name string) ([]string, error) {
	i := slices.IndexFunc(steps, func(s step) bool { return s.name == name })
	if i < 0 {
		return nil, fmt.Errorf("there is no step %s", name)
	}
	s := steps[i]
	env, flags := "", "-vet=off -short"
	if strings.Contains(s.tags, "machine") {
		flags += " -count=1" // The test cache knows nothing of the host or of the programs in bin.
	}
	if strings.Contains(s.flags, "-race") {
		env = "CGO_ENABLED=1 "
	}
	var commands []string
	for n, selection := range selections(tests, s.tags, s.selects) {
		command := fmt.Sprintf("%stools/pinned gotestsum --format %s --format-hide-empty-pkg --jsonfile bin/tests/%s-%d.json -- %s %s %s",
			env, s.format, name, n+1, flags, s.flags, selection)
		commands = append(commands, strings.Join(strings.Fields(command), " "))
	}
	if commands == nil {
		return nil, fmt.Errorf("the step %s has no tests: remove it", name)
	}
	return commands, nil
}

// selections returns arguments with which go test runs the selected tests. One command is enough, unless a selected test has the name of
// an unselected one in another of its packages. Then each package gets its own.
func selections(tests []test, tags string, selects func(test) bool) []string {
	var first, later, run, skip []string
	for _, t := range tests {
		if !selects(t) {
			continue
		}
		run = append(run, t.name)
		if t.first && t.tags != nil {
			first = append(first, t.dir)
		} else {
			later = append(later, t.dir)
		}
	}
	if run == nil {
		return nil
	}
	later = slices.DeleteFunc(later, func(dir string) bool { return slices.Contains(first, dir) })
	dirs := slices.Compact(append(first, later...))
	for _, t := range tests {
		if selects(t) || !slices.Contains(dirs, t.dir) || !t.compilesWith(tags) {
			continue
		}
		// A unit test with a selected name may run once more, which costs less than giving up on running packages side by side.
		if t.tags != nil || !slices.Contains(run, t.name) {
			skip = append(skip, t.name)
		}
	}
	if len(dirs) > 1 && slices.ContainsFunc(skip, func(name string) bool { return slices.Contains(run, name) }) {
		var each []string
		for _, dir := range dirs {
			each = append(each, selections(tests, tags, func(t test) bool { return t.dir == dir && selects(t) })...)
		}
		return each
	}

	var args []string
	if tags != "" {
		args = append(args, "-tags", tags)
	}
	if len(skip) >= len(run) {
		args = append(args, "-run", pattern(run))
	} else if skip != nil {
		args = append(args, "-skip", pattern(skip))
	}
	return []string{strings.Join(append(args, "./"+strings.Join(dirs, " ./")), " ")}
}

func (t test) compilesWith(tags string) bool {
	return !slices.ContainsFunc(t.tags, func(tag string) bool { return !slices.Contains(strings.Split(tags, ","), tag) })
}

func pattern(names []string) string { return "'^(" + strings.Join(names, "|") + ")$'" }

// parts returns a line for each part that the tests with a build tag make up: its suite, its name and its command.
func parts(tests []test) []string {
	var lines []string
	seen := map[string]bool{}
	for _, t := range tests {
		part := t.part()
		if part == "" || seen[part] {
			continue
		}
		seen[part] = true
		inPart := func(other test) bool { return other.dir == t.dir && other.part() == part }
		command := "tests -parallel 2 " + selections(tests, "machine", inPart)[0]
		if t.seeded {
			command += " -seed $SEED"
		}
		if t.released {
			command = "needs make released; " + command
		}
		lines = append(lines, part+" "+command)
	}
	return lines
}

// part returns the suite and the name of a test's part, or "" if it has none. A test that boots machines is a part of its own, and the
// other tests of a package share one. The long suite repeats the tiers quick and ci at full depth.
func (t test) part() string {
	if t.tags == nil || t.tier == script {
		return ""
	}
	part := "long "
	if t.tier == release {
		part = "release "
	}
	part += strings.TrimPrefix(t.dir, "e2e/")
	if t.lane != "" && t.lane != "alone" {
		part += "/" + strings.TrimPrefix(t.name, "Test")
	}
	return part
}
