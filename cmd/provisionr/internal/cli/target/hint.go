package target

import (
	"context"
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/fold"
)

// Hint adds a "did you mean" hint to a command's NotFound error, if the command has a single target and that pool or machine does not
// exist. It returns other errors unchanged.
func (r *Resolver) Hint(ctx context.Context, kind Kind, names []string, err error) error {
	if len(names) != 1 || names[0] == All || !errs.Is(errs.FromRPC(err), errs.NotFound) {
		return err
	}
	name, isPool := strings.CutPrefix(names[0], "pool/")
	if isPool {
		kind = Pool
	}
	exists := (kind == Pool && r.pool(ctx, name) != nil) || (kind == Machine && r.machine(ctx, name) != nil)
	// If the target exists, the error is about something else. If the lookup failed (r.failure), a hint could be wrong.
	if exists || r.failure != nil {
		return err
	}
	if hint := r.suggest(ctx, kind, name); hint != "" {
		return errs.New(errs.NotFound, "%s", errs.FromRPC(err)).WithHint("%s", hint)
	}
	if err = errs.FromRPC(err); errs.HintOf(err) != "" {
		return err
	}
	return errs.New(errs.NotFound, "%s", err).WithHint("`provisionr get %ss` lists them", kind)
}

// notFound returns the error for a name that was not found. If the lookup itself failed, it returns that error instead.
func (r *Resolver) notFound(ctx context.Context, kind Kind, name string) error {
	if r.failure != nil {
		return r.failure
	}
	return r.Hint(ctx, kind, []string{name}, errs.New(errs.NotFound, "cannot find %s %q", kind, name))
}

// suggest returns a hint about what the user may have meant by a name that does not exist, or "". If the pool web has three machines,
// "wbe-1" gets "did you mean web-1?", and "web-9" gets "pool web has web-[1-3]".
func (r *Resolver) suggest(ctx context.Context, kind Kind, name string) string {
	if kind == Pool {
		name = strings.TrimPrefix(name, "machine/")
		if m := r.machine(ctx, name); m != nil {
			return fmt.Sprintf("%s is a machine, and this takes a pool: did you mean pool/%s?", name, m.GetSpec().GetPool())
		}
	}
	var pools []string
	listed, _ := r.listPools(ctx) // Without them there is no hint.
	for _, p := range listed {
		pools = append(pools, p.GetMetadata().GetName())
	}
	pool := poolOf(name)
	// An empty pool means that the name does not have a machine's form, POOL-NUMBER, so it may be a mistyped pool.
	if kind == Pool || pool == "" {
		if meant := text.Nearest(name, pools); meant != "" {
			return "did you mean pool/" + meant + "?"
		}
		return ""
	}
	if r.pool(ctx, pool) != nil {
		if machines, _ := r.expand(ctx, Name{Pool, pool}); len(machines) > 0 {
			return fmt.Sprintf("pool %s has %s", pool, fold.Brief(machines, text.MaxNamed))
		}
	} else if meant := text.Nearest(pool, pools); meant != "" {
		return "did you mean " + meant + name[len(pool):] + "?"
	}
	return ""
}
