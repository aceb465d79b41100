package object

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/text/fold"
)

// completionTimeout keeps an unreachable cluster from freezing the shell.
const completionTimeout = 5 * time.Second

// fetchNames returns the names of a kind's objects, or none if the cluster does not answer.
func fetchNames(ctx context.Context, o *session.Options, r Resource) []string {
	c, err := o.Dial()
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	items, _ := r.Fetch(ctx, c, "", false)
	var names []string
	for _, m := range items {
		names = append(names, r.View().Name(m))
	}
	return names
}

// completions prepends prefix to each name, and returns the results that start with the typed text.
func completions(prefix string, names []string, typed string) []string {
	var out []string
	for _, name := range names {
		if strings.HasPrefix(prefix+name, typed) {
			out = append(out, prefix+name)
		}
	}
	return out
}

// CompleteNames completes the names of a kind's objects.
func CompleteNames(o *session.Options, kind string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		return completions("", fetchNames(cmd.Context(), o, Kind(kind)), typed), cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteSelector completes a first argument that is a machine, pool/NAME or all.
func CompleteSelector(o *session.Options) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		machines := fetchNames(cmd.Context(), o, Kind("machines"))
		var pools []string
		for _, name := range machines {
			prefix, _ := fold.Split(name)
			pools = append(pools, "pool/"+strings.TrimSuffix(prefix, "-"))
		}
		return completions("", slices.Concat([]string{"all"}, slices.Compact(pools), machines), typed), cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteObjects completes the arguments that [ParseArgs] reads.
func CompleteObjects(o *session.Options) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		var names []string
		switch kind, _, slash := strings.Cut(typed, "/"); {
		case slash && Kind(kind).Fetch != nil:
			names = completions(kind+"/", fetchNames(cmd.Context(), o, Kind(kind)), typed)
		case len(args) == 0:
			names = resourceNames()
		case Kind(args[0]).Fetch != nil:
			names = fetchNames(cmd.Context(), o, Kind(args[0]))
		}
		return completions("", names, typed), cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteContexts completes the names of contexts.
func CompleteContexts(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	var names []string
	if _, file, err := session.LoadContexts(); err == nil {
		for _, c := range file.Contexts {
			names = append(names, c.Name)
		}
	}
	return completions("", names, typed), cobra.ShellCompDirectiveNoFileComp
}

// CompleteFlags makes flags that are named after a kind complete its names, in cmd and all commands below it.
func CompleteFlags(o *session.Options, cmd *cobra.Command) {
	for _, kind := range []string{"pool", "machine", "user", "vpn", "workflow"} {
		if f := cmd.Flags().Lookup(kind); f != nil && f.Value.Type() != "bool" {
			// This fails only if the flag has its own completion.
			_ = cmd.RegisterFlagCompletionFunc(kind, CompleteNames(o, kind))
		}
	}
	for _, sub := range cmd.Commands() {
		CompleteFlags(o, sub)
	}
}
