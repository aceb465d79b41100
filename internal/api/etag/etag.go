// Package etag formats and parses the versions of objects as they appear in HTTP headers: the three numbers of a Version message,
// written as INCARNATION.INDEX.SUB.
package etag

import (
	"fmt"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Text returns a version without quotes.
func Text(v *provisionrv1.Version) string {
	return fmt.Sprintf("%d.%d.%d", v.GetIncarnation(), v.GetIndex(), v.GetSub())
}

// Of returns a version as an entity tag (RFC 9110 section 8.8.3).
func Of(v *provisionrv1.Version) string { return `"` + Text(v) + `"` }

// Parse reads a version with or without quotes, which shells tend to remove. It returns nil for anything else.
func Parse(text string) *provisionrv1.Version {
	text = strings.Trim(text, `" `)
	v := &provisionrv1.Version{}
	if _, err := fmt.Sscanf(text, "%d.%d.%d", &v.Incarnation, &v.Index, &v.Sub); err != nil || Text(v) != text {
		return nil
	}
	return v
}
