package rules

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// refuseUnlisted refuses to move a kept disk to another provider unless the spec lists a file system on it. It applies under
// [replay.DiskContentsUnknown].
func refuseUnlisted(kept []uint32, pool *provisionrv1.Pool) *errs.Error {
	for _, n := range slices.Backward(state.KeptDisks(pool.GetSpec().GetHardware())) {
		listed := slices.ContainsFunc(pool.GetSpec().GetFilesystems(), func(f *provisionrv1.Filesystem) bool { return f.GetDisk() == n })
		if name := pool.GetMetadata().GetName(); !listed && slices.Contains(kept, n) {
			return errs.New(errs.Conflict, "pool %s cannot take kept disk %d to another provider: only file systems are copied", name, n).
				WithHint("first list its file system under filesystems, with `disk: %d`; %s", n, emptyDisksHint)
		}
	}
	return nil
}

// automaticLevelHint is the remedy that releases up to 0.5.0 stored for a request that needed a higher feature level.
const automaticLevelHint = "upgrade all servers and run them without --hold-feature-level: the level then rises by itself"
