// Package target parses and resolves the targets of commands: the pools and machines that they act on. A target is written as NAME,
// pool/NAME, machine/NAME or KIND NAME. Several can be given as separate arguments, with commas, as a range such as big-[1-3], or with
// --selector.
//
// An empty selection never means "everything": an empty name, an empty selector, and a selector or pool that matches nothing are
// errors.
package target

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text/fold"
)

// Kind is the type of object that a command acts on.
type Kind string

// The kinds, spelt as in pool/NAME.
const (
	Pool    Kind = "pool"
	Machine Kind = "machine"
)

// Takes says how a command's RunE gets its targets, which come before its other arguments.
type Takes int

const (
	// One passes a name, and refuses several.
	One Takes = iota
	// Several passes all names.
	Several
	// Each calls RunE for each name.
	Each
	// Joined passes the targets as one comma-separated argument, for [Selectors]. The servers expand pools into machines.
	Joined
)

// Annotation marks the commands that are bound to a Verb.
const Annotation = "targets"

// A Verb describes which targets a command accepts, and how its RunE receives them. For example, after
//
//	Verb{Kind: Machine, Takes: Each}.Bind(o, cmd)
//
// the argument "web-[1-2]" makes cmd.RunE run twice, with ["web-1"] and then with ["web-2"].
type Verb struct {
	Kind  Kind
	Takes Takes
	// Optional runs the command without arguments if it has no targets.
	Optional bool
	// Disrupts marks a destructive command. It rejects `all`, and a pool's name without "pool/" in place of machines, because either
	// may be a mistake. With Each, the command also stops at the first failure.
	Disrupts bool
	// Checked makes sure that even a single target exists.
	Checked bool
	// Ask, if not nil, is called with the resolved names to ask for confirmation. An error stops the command before it acts.
	Ask func(ctx context.Context, c *session.Client, names []string) error
	// Count returns how many of the arguments are targets. Default: all.
	Count func(ctx context.Context, r *Resolver, args []string) (int, error)
	// Then is the number of arguments that the command requires after its targets.
	Then int
}

// Register adds --selector to a command that calls [Verb.Resolve] itself.
func (v Verb) Register(cmd *cobra.Command) {
	short, help := "l", "the pools with these labels, such as env=prod,tier!=db"
	if cmd.Flags().ShorthandLookup(short) != nil {
		short = ""
	}
	if v.Kind == Machine {
		help = "the machines of " + help
	}
	cmd.Flags().StringP("selector", short, "", help)
	cmd.Annotations = map[string]string{Annotation: string(v.Kind)}
}

// Bind wraps cmd.RunE, which must already be set, so that it receives resolved targets. It also adds --selector, and returns cmd.
func (v Verb) Bind(o *session.Options, cmd *cobra.Command) *cobra.Command {
	v.Register(cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if v.Optional || Selects(cmd) {
			return cobra.MinimumNArgs(v.Then)(cmd, args)
		}
		return cobra.MinimumNArgs(v.Then+1)(cmd, args)
	}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && !Selects(cmd) {
			return run(cmd, nil)
		}
		return o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			r, n := NewResolver(c, cmd), len(args)
			if v.Count != nil {
				var err error
				if n, err = v.Count(ctx, r, args); err != nil {
					return err
				}
			}
			names, err := v.Resolve(ctx, r, args[:n])
			if err == nil && v.Ask != nil {
				err = v.Ask(ctx, c, names)
			}
			switch {
			case err != nil:
				return err
			case v.Takes == Each && len(names) > 1:
				return v.each(o.Streams, cmd, names, run)
			case v.Takes == Joined:
				return r.Hint(ctx, v.Kind, names, run(cmd, slices.Concat([]string{strings.Join(names, ",")}, args[n:])))
			}
			return r.Hint(ctx, v.Kind, names, run(cmd, slices.Concat(names, args[n:])))
		})(cmd, args)
	}
	return cmd
}

// Selects reports whether a command was given --selector.
func Selects(cmd *cobra.Command) bool { return cmd.Flags().Changed("selector") }

func (v Verb) each(s render.Streams, cmd *cobra.Command, names []string, run func(*cobra.Command, []string) error) error {
	format, _ := cmd.Flags().GetString("output") // Not every command has it.
	var failed []string
	for i, name := range names {
		if format == "yaml" {
			fmt.Fprintln(s.Out, "---")
		}
		err := run(cmd, []string{name})
		switch {
		case err == nil:
			continue
		case cmd.Context().Err() != nil, v.Disrupts:
			fmt.Fprintf(s.Err, "not done: %s\n", fold.Names(names[i:]))
			return err
		}
		if _, printed := errors.AsType[session.Exit](err); !printed {
			render.PrintError(s.Err, err)
		}
		failed = append(failed, name)
	}
	if len(failed) > 0 {
		return errs.New(errs.Conflict, "failed for %d of %d %ss: %s", len(failed), len(names), v.Kind, fold.Names(failed))
	}
	return nil
}

// Describe names targets in a question: "machine web-1", or "3 machines (web-[1-3])".
func Describe(kind Kind, names []string) string {
	if len(names) == 1 {
		return string(kind) + " " + names[0]
	}
	return fmt.Sprintf("%d %ss (%s)", len(names), kind, fold.Names(names))
}

// Selectors splits the argument of a [Joined] verb into the values for a request's fields selector and selectors. A request has only
// one of them.
func Selectors(joined string) (one string, several []string) {
	if strings.Contains(joined, ",") {
		return "", strings.Split(joined, ",")
	}
	return joined, nil
}
