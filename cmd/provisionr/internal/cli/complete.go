package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// completionTimeout keeps an unreachable cluster from freezing the shell.
const completionTimeout = 5 * time.Second

// liveNames returns the names of a kind's objects, or none if the cluster does not answer.
func (o *options) liveNames(ctx context.Context, r resource) []string {
	c, err := o.dial()
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	items, _ := r.fetch(ctx, c, "", false)
	var names []string
	for _, m := range items {
		names = append(names, r.view().name(m))
	}
	return names
}

// completions prefixes the names and keeps those that continue what was typed.
func completions(prefix string, names []string, typed string) []string {
	var out []string
	for _, name := range names {
		if strings.HasPrefix(prefix+name, typed) {
			out = append(out, prefix+name)
		}
	}
	return out
}

func (o *options) completeNames(r resource) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		return completions("", o.liveNames(cmd.Context(), r), typed), cobra.ShellCompDirectiveNoFileComp
	}
}

// completeSelector completes a first argument that is a machine, pool/NAME or all.
func (o *options) completeSelector(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	machines := o.liveNames(cmd.Context(), resourceOf("machines"))
	var pools []string
	for _, name := range machines {
		prefix, _ := splitSlot(name)
		pools = append(pools, "pool/"+strings.TrimSuffix(prefix, "-"))
	}
	return completions("", slices.Concat([]string{"all"}, slices.Compact(pools), machines), typed), cobra.ShellCompDirectiveNoFileComp
}

// completeObjects completes the arguments that parseObjects reads.
func (o *options) completeObjects(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	var names []string
	switch kind, _, slash := strings.Cut(typed, "/"); {
	case slash && resourceOf(kind).fetch != nil:
		names = completions(kind+"/", o.liveNames(cmd.Context(), resourceOf(kind)), typed)
	case len(args) == 0:
		names = resourceNames()
	case resourceOf(args[0]).fetch != nil:
		names = o.liveNames(cmd.Context(), resourceOf(args[0]))
	}
	return completions("", names, typed), cobra.ShellCompDirectiveNoFileComp
}

func completeContexts(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	var names []string
	if _, file, err := loadContexts(); err == nil {
		for _, c := range file.Contexts {
			names = append(names, c.Name)
		}
	}
	return completions("", names, typed), cobra.ShellCompDirectiveNoFileComp
}

// completeFlags makes flags that are named after a kind complete its names, in cmd and all commands below it.
func (o *options) completeFlags(cmd *cobra.Command) {
	for _, kind := range []string{"pool", "machine", "user", "vpn", "workflow"} {
		if f := cmd.Flags().Lookup(kind); f != nil && f.Value.Type() != "bool" {
			// This fails only if the flag has its own completion.
			_ = cmd.RegisterFlagCompletionFunc(kind, o.completeNames(resourceOf(kind)))
		}
	}
	for _, sub := range cmd.Commands() {
		o.completeFlags(sub)
	}
}
