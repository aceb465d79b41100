package released

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/host"
)

// commandLine is provisionr itself.
func commandLine(in io.Reader, out, talk io.Writer) *cobra.Command {
	s := render.Streams{In: in, Out: out, Err: talk}
	return host.NewRoot(s)
}

// commands adds a command and those below it: other names for it, how many arguments it takes, and flags with their type,
// default and known values.
func (s surface) commands(c *cobra.Command) {
	thing := c.CommandPath()
	s.add(thing, "", "")
	for _, name := range c.Aliases {
		s.add(thing, "alias "+name, "")
	}
	for n := range 4 {
		if c.ValidateArgs(make([]string, n)) == nil {
			s.add(thing, fmt.Sprintf("%d arguments", n), "")
		}
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		s.add(thing, "--"+f.Name, strings.TrimSpace(f.Value.Type()+" "+f.DefValue))
		if f.Shorthand != "" {
			s.add(thing, "-"+f.Shorthand, "--"+f.Name)
		}
		if complete, ok := c.GetFlagCompletionFunc(f.Name); ok {
			values, _ := complete(c, nil, "")
			for _, v := range values {
				s.add(thing, "--"+f.Name+" "+v, "")
			}
		}
	})
	for _, sub := range c.Commands() {
		s.commands(sub)
	}
}
