package target

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/api/journal"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/fold"
)

// leading counts the targets that other words follow. After the first, a word is a target only if it cannot be anything else:
// it is pool/NAME or machine/NAME, or names machines that exist.
func (r *Resolver) leading(ctx context.Context, args []string) int {
	n := r.first(ctx, args)
	for n < len(args) && n != r.cmd.ArgsLenAtDash() && r.isTarget(ctx, args[n]) {
		n++
	}
	return n
}

// First is a [Verb.Count] for one target that is followed by words which may also be the names of pools, such as packages.
func First(ctx context.Context, r *Resolver, args []string) (int, error) {
	return r.first(ctx, args), nil
}

// first returns the number of arguments that name the first target.
func (r *Resolver) first(ctx context.Context, args []string) int {
	switch {
	case Selects(r.cmd):
		return 0
	case r.kindWord(ctx, args) != "":
		return 2
	}
	return 1
}

// BeforeWords is a [Verb.Count] for targets that any words may follow.
func BeforeWords(ctx context.Context, r *Resolver, args []string) (int, error) {
	return r.leading(ctx, args), nil
}

// BeforeUnits is a [Verb.Count] for targets that units follow. It refuses a first unit that looks like a machine, unless the journal knows it,
// as it may postgresql-16 in a pool postgresql.
func BeforeUnits(ctx context.Context, r *Resolver, args []string) (int, error) {
	n := r.leading(ctx, args)
	if n == len(args) || n == r.cmd.ArgsLenAtDash() || !r.likeSlot(ctx, args[n]) || n == 1 && r.logged(ctx, args[0], args[1]) {
		return n, nil
	}
	return 0, r.slip(ctx, args[n], "for a unit, write "+args[n]+".service")
}

// logged reports whether a unit may be in the journal of a target's first machine.
func (r *Resolver) logged(ctx context.Context, target, unit string) bool {
	if r.KindOf(ctx, target) == Pool {
		target = "pool/" + target
	}
	machines, _ := Machines(ctx, r.client, strings.TrimPrefix(target, "machine/")) // The command meets the same failure.
	if len(machines) == 0 {
		return false
	}
	first := machines[slices.MinFunc(slices.Collect(maps.Keys(machines)), fold.Compare)]
	_, unknown := journal.Machine{API: r.client.Machines, Name: first.GetMetadata().GetName()}.Unknown(ctx, unit)
	return !unknown
}

// BeforeCommand is a [Verb.Count] for targets that a remote command follows, with or without "--". After a single machine or pool/NAME
// and other words, a "--" is the remote command's, as in "exec web-1 git checkout -- file", unless the command looks like a target.
func BeforeCommand(ctx context.Context, r *Resolver, args []string) (int, error) {
	dash, n := slices.Index(args, "--"), r.leading(ctx, args)
	barePool := args[0] != All && !strings.ContainsAny(args[0], "/,[") && !machineLike(args[0])
	if dash > 0 && (n > 1 || barePool && !Selects(r.cmd)) {
		return dash, nil
	}
	if dash <= n || n == r.cmd.ArgsLenAtDash() {
		return n, nil
	}
	// Pools are often named after programs, so a pool's name is a command if an ordinary argument follows it.
	ordinary := func(word string) bool { return !r.likePool(ctx, word) && !r.likeSlot(ctx, word) }
	if r.likeSlot(ctx, args[n]) || !slices.ContainsFunc(args[n:dash], ordinary) {
		return 0, r.slip(ctx, args[n], "for a command, put -- before "+args[n])
	}
	return n, nil
}

// likeSlot reports whether a word, or the first name in it, is NAME-NUMBER with about the name of a pool.
func (r *Resolver) likeSlot(ctx context.Context, word string) bool {
	names, err := Unfold([]string{word})
	return err == nil && poolOf(names[0]) != "" && r.nearPool(ctx, poolOf(names[0]), func(string) bool { return true })
}

// likePool reports whether a word is about the name of a pool. In short words only swapped letters count: ls is no slip for lb.
func (r *Resolver) likePool(ctx context.Context, word string) bool {
	letters := func(s string) []byte { return slices.Sorted(slices.Values([]byte(s))) }
	return r.nearPool(ctx, word, func(pool string) bool { return len(word) > 5 || slices.Equal(letters(word), letters(pool)) })
}

// nearPool reports whether a pool that counts is at most one edit away from a name.
func (r *Resolver) nearPool(ctx context.Context, name string, counts func(pool string) bool) bool {
	pools, _ := r.listPools(ctx) // The resolver keeps the failure.
	for _, p := range pools {
		if pool := p.GetMetadata().GetName(); counts(pool) && text.Edits(text.Loose(name), text.Loose(pool)) <= 1 {
			return true
		}
	}
	return false
}

// slip is the error for a word that looks like a target and is none. The last argument says how to pass it as what else it could be.
func (r *Resolver) slip(ctx context.Context, word, otherwise string) error {
	if r.pool(ctx, word) != nil {
		return errs.New(errs.Invalid, "cannot tell whether %q is the pool or a command", word).WithHint("write pool/%s; %s", word, otherwise)
	}
	if names, err := Unfold([]string{word}); err == nil {
		word = names[0]
	}
	if r.failure != nil {
		return r.failure
	}
	if meant := r.meant(ctx, Machine, word); meant != "" {
		otherwise = meant + " (" + otherwise + ")"
	}
	return errs.New(errs.NotFound, "cannot find machine %q", word).WithHint("%s", otherwise)
}
