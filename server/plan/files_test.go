package plan

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// An entry of spec.files can manage a single line of a file, or, with IfMissing, write the file only if it does not exist. The plan
// must describe these changes:
//
//   - /a: the managed line x is dropped, and a new entry deletes the lines that match ^z.
//
//   - /b: IfMissing is dropped, so the existing file is overwritten.
//
//   - /c: the content changes, but IfMissing keeps the change from reaching existing files.
func TestFileLossesDescribeLinesAndIfMissing(t *testing.T) {
	oldFiles := []*provisionrv1.File{
		{Path: "/a", Line: "x"}, {Path: "/a", Line: "y"}, {Path: "/b", IfMissing: true}, {Path: "/c", IfMissing: true},
	}
	newFiles := []*provisionrv1.File{
		{Path: "/a", Line: "y"}, {Path: "/a", Absent: true, Match: "^z"}, {Path: "/b"},
		{Path: "/c", IfMissing: true, Secret: "s"},
	}
	var got lineList
	got.addFileLosses(oldFiles, newFiles)
	want := []string{
		`file /a loses the line "x"; what that replaced is restored`,
		`file /a loses the lines that match "^z"`,
		"file /b is overwritten, with what its program wrote",
		"/c has ifMissing: the change reaches only new machines, and those that lack the file",
	}
	if diff := cmp.Diff(want, append([]string(got), ifMissingWarnings(oldFiles, newFiles)...)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
