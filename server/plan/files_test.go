package plan

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestFileLossesDescribeLinesAndIfMissing(t *testing.T) {
	was := []*provisionrv1.File{
		{Path: "/a", Line: "x"}, {Path: "/a", Line: "y"}, {Path: "/b", IfMissing: true}, {Path: "/c", IfMissing: true},
	}
	is := []*provisionrv1.File{
		{Path: "/a", Line: "y"}, {Path: "/a", Absent: true, Match: "^z"}, {Path: "/b"},
		{Path: "/c", IfMissing: true, Secret: "s"},
	}
	var got lineList
	got.addFileLosses(was, is)
	want := []string{
		`file /a loses the line "x"; what that replaced is restored`,
		`file /a loses the lines that match "^z"`,
		"file /b is overwritten, with what its program wrote",
		"/c has ifMissing: the change reaches only new machines, and those that lack the file",
	}
	if diff := cmp.Diff(want, append([]string(got), ifMissingWarnings(was, is)...)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
