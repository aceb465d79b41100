package desired

import (
	"cmp"
	"slices"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func partOf(f *provisionrv1.File) *agentv1.File_Parts {
	return &agentv1.File_Parts{Parts: &agentv1.Parts{Parts: []*agentv1.Part{{
		Line: f.GetLine(), Block: f.GetBlock(), Match: f.GetMatch(), InsertBefore: f.GetInsertBefore(),
		Marker: f.GetMarker(), Comment: f.GetComment(), Render: f.GetRender(),
	}}}}
}

// appendFile adds a file to a list. Parts join the earlier ones of their path, with which validation has made them agree.
func appendFile(files []*agentv1.File, f *agentv1.File) []*agentv1.File {
	i := slices.IndexFunc(files, func(other *agentv1.File) bool { return other.GetParts() != nil && other.Path == f.Path })
	if i < 0 {
		return append(files, f)
	}
	all := files[i]
	all.GetParts().Parts = append(all.GetParts().Parts, f.GetParts().GetParts()...)
	all.Mode, all.Owner, all.Group = cmp.Or(all.Mode, f.Mode), cmp.Or(all.Owner, f.Owner), cmp.Or(all.Group, f.Group)
	all.Validate, all.Render = cmp.Or(all.Validate, f.Validate), all.Render || f.Render
	return files
}
