package call

import (
	"context"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type omittedListsKey struct{}

// withOmittedLists stores in the context which lists each pool of an Apply request leaves empty, before defaults fill them. The handler
// needs this to detect a restriction, such as sshFrom, that is lifted by omission.
func withOmittedLists(ctx context.Context, req any) context.Context {
	apply, ok := req.(*provisionrv1.ApplyRequest)
	if !ok {
		return ctx
	}
	byPool := map[string][]string{}
	for _, o := range apply.GetObjects() {
		if pool := o.GetPool(); pool != nil {
			byPool[spec.Name(o)] = spec.OmittedLists(pool.GetSpec())
		}
	}
	return context.WithValue(ctx, omittedListsKey{}, byPool)
}

// OmittedLists returns the lists that the Apply request left empty in a pool; see [spec.OmittedLists]. In other calls it returns nil.
func OmittedLists(ctx context.Context, pool string) []string {
	byPool, _ := ctx.Value(omittedListsKey{}).(map[string][]string)
	return byPool[pool]
}
