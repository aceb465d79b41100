package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// mutation is a deliberate bug, made by a text replacement, that the tests should detect. Paths are relative to the repository root.
type mutation struct {
	// Name is AREA/DECISION.
	Name string
	// New replaces Old, which must occur exactly once in File.
	File, Old, New string
	// Packages lists the packages whose tests are run, fastest first.
	Packages []string
}

// failedTest finds a test's name in the output of go test. A failed build, a timeout and a crash outside of a test have no such line.
var failedTest = regexp.MustCompile(`(?m)^--- FAIL: (\w+)`)

// try returns the first test that fails with the mutation and passes without it, or "" if none fails.
func (m mutation) try(ctx context.Context) (string, error) {
	dir, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	overlay, err := m.writeOverlay(dir)
	if err != nil {
		return "", err
	}
	for _, pkg := range m.Packages {
		out, err := goTest(ctx, pkg, "-overlay="+overlay)
		if err == nil {
			continue
		}
		match := failedTest.FindStringSubmatch(out)
		if match == nil {
			return "", fmt.Errorf("cannot test %s: %w\n%s", pkg, err, out)
		}
		test := match[1]
		if out, err := goTest(ctx, pkg, "-run=^"+test+"$"); err != nil {
			return "", fmt.Errorf("%s fails without the mutation too: %w\n%s", test, err, out)
		}
		return pkg + " " + test, nil
	}
	return "", nil
}

// writeOverlay writes the mutated file into dir, and returns the path for go's flag -overlay.
func (m mutation) writeOverlay(dir string) (string, error) {
	source, err := os.ReadFile(m.File)
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(source), m.Old); n != 1 {
		return "", fmt.Errorf("%s has %q %d times, not once", m.File, m.Old, n)
	}
	mutated, overlay := filepath.Join(dir, "mutated.go"), filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(mutated, []byte(strings.Replace(string(source), m.Old, m.New, 1)), 0o600); err != nil {
		return "", err
	}
	content, err := json.Marshal(map[string]map[string]string{"Replace": {m.File: mutated}})
	if err != nil {
		return "", err
	}
	return overlay, os.WriteFile(overlay, content, 0o600)
}

// goTest runs a package's tests as `make test` does, up to the first failure. Failed properties are neither shrunk nor saved.
func goTest(ctx context.Context, pkg, flag string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", "test", "-trimpath", "-short", "-vet=off", "-failfast", flag, "./"+pkg)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "RAPID_SEED=1", "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=0s")
	out, err := cmd.CombinedOutput()
	return string(out), err
}
