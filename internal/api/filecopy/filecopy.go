// Package filecopy has the commands that copy a file to or from a machine. The command line runs them, and the audit page recognises them.
package filecopy

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
)

//go:embed cp.sh
var script string

// Command returns the command for a step of cp.sh. The step and path come first, so that they appear in the audit trail.
func Command(step, path string, args ...string) []string {
	return append([]string{"env", "PROVISIONR_CP=" + step + " " + path, "sh", "-c", script, "cp", step, path}, args...)
}

// Read returns the command that prints a file. It follows the step "mode".
func Read(path string) []string { return []string{"cat", "--", path} }

// Step is one command of a copy.
type Step struct {
	// Kind is part, commit or clean on the way to a machine, and mode or read on the way from it.
	Kind string
	// Path is on the machine. Name is that of the file that is sent, and ID is the same for all steps that send it.
	Path, Name, ID string
}

// arguments matches the kind of a step and what follows its path, joined with slashes. The script builds paths from them, so other values
// could make it write or remove anything.
var arguments = regexp.MustCompile(`^(mode|clean/[^/]+/[\w-]+|part/[^/]+/[\w-]+/\d+|commit/[^/]+/[\w-]+/[0-9a-f]{64}/[0-7]{1,3})$`)

// Parse returns the step that a command is, or the zero Step if the command might do anything else.
func Parse(command []string) Step {
	if len(command) == 3 && slices.Equal(command, Read(command[2])) {
		return Step{Kind: "read", Path: command[2]}
	}
	if len(command) < len(Command("", "")) {
		return Step{}
	}
	s, args := Step{Kind: command[6], Path: command[7]}, command[8:]
	joined := strings.Join(append([]string{s.Kind}, args...), "/")
	if !slices.Equal(command, Command(s.Kind, s.Path, args...)) || strings.Count(joined, "/") != len(args) || !arguments.MatchString(joined) {
		return Step{}
	}
	if len(args) > 0 {
		s.Name, s.ID = args[0], args[1]
	}
	return s
}
