// Package origin records and words where a pool's manifest is kept outside the cluster.
package origin

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Level is the feature level from which servers store origins, and take an empty version to mean that an object must be new.
const Level = 6

// maxFile repeats the limit of Origin.file.
const maxFile = 1024

// New returns the origin for a request. No name of a file makes it invalid.
func New(tool, file string) *provisionrv1.Origin {
	return &provisionrv1.Origin{Tool: tool, File: text.Clip(strings.Join(strings.FieldsFunc(file, unicode.IsControl), " "), maxFile)}
}

// Of says where a pool was last applied from, by whom and when. It returns "" for a pool without an origin.
func Of(pool *provisionrv1.Pool) string {
	o := pool.GetOrigin()
	if o == nil {
		return ""
	}
	s := "pool " + pool.GetMetadata().GetName() + " was last applied"
	if o.GetFile() != "" {
		s += " from " + o.GetFile()
	}
	if o.GetTool() != "" {
		s += " with " + o.GetTool()
	}
	s += fmt.Sprintf(" by %s on %s", o.GetUser(), o.GetAt().AsTime().Format("2006-01-02 at 15:04 MST"))
	if o.GetGeneration() != pool.GetMetadata().GetGeneration() {
		s += ", and has changed in other ways since"
	}
	return s
}

// Overwrites follows [Of] before an edit.
const Overwrites = "the next apply from there overwrites this edit, unless you make it there too"
