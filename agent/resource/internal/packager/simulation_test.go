package packager

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseAptSimulation(t *testing.T) {
	// Brackets at the end of a line list the packages that are temporarily broken after that step.
	const output = `Reading package lists...
Remv nano [7.2-1] [editor:amd64 ]
Purg chrony [4.3-2]
Inst libc6:i386 [2.36-1] (2.36-2 Debian:12/stable, Debian-Security:12/stable-security [i386]) []
Inst tool (2:9.0  [all]) [app:amd64 ]
Conf tool (2:9.0  [all])
`
	want := []AptStep{
		{Action: AptRemove, Name: "nano", OldVersion: "7.2-1"},
		{Action: AptPurge, Name: "chrony", OldVersion: "4.3-2"},
		{Action: AptInstall, Name: "libc6:i386", OldVersion: "2.36-1", NewVersion: "2.36-2", Architecture: "i386"},
		{Action: AptInstall, Name: "tool", NewVersion: "2:9.0", Architecture: "all"},
	}
	if diff := cmp.Diff(want, ParseAptSimulation(output)); diff != "" {
		t.Errorf("steps (-want +got):\n%s", diff)
	}
}
