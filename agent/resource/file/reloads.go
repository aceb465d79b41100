package file

import "context"

// Reloads implements converge.Reloading.
func (f *file) Reloads(ctx context.Context) (string, error) {
	sum, err := f.sum()
	if err != nil || sum == "" {
		return "", err
	}
	return f.pool.Reloads(ctx, f.want.Path, "")
}

// Reloads implements converge.Reloading.
func (g *unlisted) Reloads(ctx context.Context) (string, error) {
	return g.pool.ReloadsWithout(ctx, g.path)
}
