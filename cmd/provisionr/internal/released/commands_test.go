package released

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/host"
)

// commandLine returns the root command of the provisionr CLI, with the given streams.
func commandLine(in io.Reader, out, stderr io.Writer) *cobra.Command {
	s := render.Streams{In: in, Out: out, Err: stderr}
	return host.NewRoot(s)
}

// addCommandTree adds a command and its subcommands to the surface: the list of public names that later releases must keep.
func (s surface) addCommandTree(c *cobra.Command) {
	// Record the command under each of its names, so that a later release may swap a name and its alias.
	names := append([]string{c.Name()}, c.Aliases...)
	for _, name := range names {
		otherNames := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == name })
		s.addCommand(strings.TrimSuffix(c.CommandPath(), c.Name())+name, c, otherNames)
	}
	for _, sub := range c.Commands() {
		s.addCommandTree(sub)
	}
}

// addCommand adds a command under one of its names: its other names, how many arguments it takes, and flags with their type,
// default and known values.
func (s surface) addCommand(path string, c *cobra.Command, otherNames []string) {
	s.add(path, "", "")
	for _, name := range otherNames {
		s.add(path, "alias "+name, "")
	}
	for n := range 4 {
		if c.ValidateArgs(make([]string, n)) == nil {
			s.add(path, fmt.Sprintf("%d arguments", n), "")
		}
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		typeAndDefault := strings.TrimSpace(f.Value.Type() + " " + f.DefValue)
		// Treat "0" and "0s" as the same default.
		if typeAndDefault == "duration 0" {
			typeAndDefault += "s"
		}
		s.add(path, "--"+f.Name, typeAndDefault)
		if f.Shorthand != "" {
			s.add(path, "-"+f.Shorthand, "--"+f.Name)
		}
		if complete, ok := c.GetFlagCompletionFunc(f.Name); ok {
			values, _ := complete(c, nil, "")
			for _, v := range values {
				s.add(path, "--"+f.Name+" "+v, "")
			}
		}
	})
}
