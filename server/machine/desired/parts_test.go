package desired

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Two manifest entries edit single lines of /etc/a. They must be merged into one file with both edits, and with the mode and validation
// command that only the second entry sets.
func TestPartsOfOnePathBecomeOneFile(t *testing.T) {
	files, err := filesOf([]*provisionrv1.File{
		{Path: "/etc/a", Match: "^x", Absent: true}, {Path: "/etc/b", Data: []byte{0}},
		{Path: "/etc/a", Line: "y", Mode: "0640", Validate: "true"},
	})
	if err != nil || len(files) != 2 {
		t.Fatalf("got %v, %v, want two files", files, err)
	}
	if a := files[0]; len(a.GetParts().GetParts()) != 2 || a.Mode != 0o640 || a.Owner != "" || a.Validate != "true" {
		t.Errorf("got %v, want both parts, the mode and the command, and no owner", a)
	}
}
