package file

import "context"

// Vet implements converge.Vetted. To repair drift is to restore what was in effect, which a refusal of other files must not prevent.
func (f *file) Vet(ctx context.Context) error {
	if err := f.pool.Refusal(f.want.Path); err != nil || f.matched {
		return err
	}
	return f.gate.pass(ctx)
}

// Vet implements converge.Vetted.
func (g *unlisted) Vet(ctx context.Context) error {
	if err := g.pool.Refusal(g.path); err != nil {
		return err
	}
	return g.gate.pass(ctx)
}
