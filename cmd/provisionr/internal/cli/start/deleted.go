package start

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// deletedBy completes the sentence "web-1 was deleted ..." for each cause (called a permission) for which Provisionr may delete a
// machine without a person's approval.
var deletedBy = map[provisionrv1.Permission]string{
	provisionrv1.Permission_PERMISSION_REPAIR:   "by repair",
	provisionrv1.Permission_PERMISSION_SCALING:  "by automatic scaling",
	provisionrv1.Permission_PERMISSION_LIFETIME: "on schedule",
	provisionrv1.Permission_PERMISSION_JOB:      "after a job",
	provisionrv1.Permission_PERMISSION_NOTICE:   "after the provider's notice",
	provisionrv1.Permission_PERMISSION_SPOT:     "to return to spot capacity",
	provisionrv1.Permission_PERMISSION_WORKFLOW: "by a workflow",
	provisionrv1.Permission_PERMISSION_UNDO:     "by an automatic undo",
	provisionrv1.Permission_PERMISSION_STRAY:    "for not being on record",
}

// deletionItems returns the entries of the section "Deleted automatically" of `status`: one for each pool and cause, the latest first.
func deletionItems(all []*provisionrv1.AutomaticDeletion) []item {
	items := []item{}
	for _, d := range slices.Backward(all) {
		names := slices.Compact(slices.Sorted(slices.Values(d.GetMachines())))
		which, verb := fold.Brief(names, namedRanges), " was deleted "
		if d.GetCount() > 1 {
			verb = " were deleted "
		}
		// The count exceeds the distinct names if a name was reused, or if the record has only the most recent names.
		if int(d.GetCount()) > len(names) {
			which = fmt.Sprintf("%d machines since %s, most recently %s,", d.GetCount(), timeOf(d.GetFirst()).Format(time.DateOnly), which)
		}
		items = append(items, item{
			State: strings.ToLower(strings.TrimPrefix(d.GetPermission().String(), "PERMISSION_")),
			Title: which + verb + deletedBy[d.GetPermission()], Detail: strings.TrimPrefix(d.GetReason(), "replaced: "),
			Since: timeOf(d.GetLast()), Pool: d.GetPool(), Machines: names,
		})
	}
	return items
}
