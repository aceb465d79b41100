package released

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/usage"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/host"
)

// commandLine is provisionr itself.
func commandLine(in io.Reader, out, stderr io.Writer) *cobra.Command {
	s := render.Streams{In: in, Out: out, Err: stderr}
	return host.NewRoot(s)
}

// commands adds a command and its subcommands to the surface: the list of public names that later releases must keep.
func (s surface) commands(c *cobra.Command) {
	// Each name counts as a command, so that a name and its alias may change places.
	names := append([]string{c.Name()}, c.Aliases...)
	for _, name := range names {
		s.command(strings.TrimSuffix(c.CommandPath(), c.Name())+name, c, slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == name }))
	}
	for _, sub := range c.Commands() {
		s.commands(sub)
	}
}

// command adds a command under one of its names: its other names, how many arguments it takes, and flags with their type,
// default and known values.
func (s surface) command(thing string, c *cobra.Command, otherNames []string) {
	s.add(thing, "", "")
	for _, name := range otherNames {
		s.add(thing, "alias "+name, "")
	}
	for n := range 4 {
		if c.ValidateArgs(make([]string, n)) == nil {
			s.add(thing, fmt.Sprintf("%d arguments", n), "")
		}
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		typeAndDefault := strings.TrimSpace(f.Value.Type() + " " + f.DefValue)
		if typeAndDefault == "duration 0" {
			typeAndDefault += "s"
		}
		s.add(thing, "--"+f.Name, typeAndDefault)
		if f.Shorthand != "" {
			// A flag that was renamed goes by its first name.
			s.add(thing, "-"+f.Shorthand, "--"+append(f.Annotations[usage.Formerly], f.Name)[0])
		}
		if complete, ok := c.GetFlagCompletionFunc(f.Name); ok {
			values, _ := complete(c, nil, "")
			for _, v := range values {
				s.add(thing, "--"+f.Name+" "+v, "")
			}
		}
	})
}
