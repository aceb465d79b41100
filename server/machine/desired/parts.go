package desired

import (
	"cmp"
	"slices"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// partOf compiles a manifest entry that manages only a part of a file: one line or one block.
func partOf(f *provisionrv1.File) *agentv1.File_Parts {
	return &agentv1.File_Parts{Parts: &agentv1.Parts{Parts: []*agentv1.Part{{
		Line: f.GetLine(), Block: f.GetBlock(), Match: f.GetMatch(), InsertBefore: f.GetInsertBefore(),
		Marker: f.GetMarker(), Comment: f.GetComment(), Render: f.GetRender(),
	}}}}
}

// appendFile appends f to files. If files already has parts for the same path, it merges f into that entry instead. Validation has
// ensured that their mode, owner and other attributes do not conflict.
func appendFile(files []*agentv1.File, f *agentv1.File) []*agentv1.File {
	i := slices.IndexFunc(files, func(other *agentv1.File) bool { return other.GetParts() != nil && other.Path == f.Path })
	if i < 0 {
		return append(files, f)
	}
	merged := files[i]
	merged.GetParts().Parts = append(merged.GetParts().Parts, f.GetParts().GetParts()...)
	merged.Mode, merged.Owner, merged.Group = cmp.Or(merged.Mode, f.Mode), cmp.Or(merged.Owner, f.Owner), cmp.Or(merged.Group, f.Group)
	merged.Validate, merged.Render = cmp.Or(merged.Validate, f.Validate), merged.Render || f.Render
	return files
}
