//go:build linux

package container

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/server/provider/host/process"
)

func TestRecord(t *testing.T) {
	dir := t.TempDir()
	if _, err := Record(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no record: got %v, want fs.ErrNotExist", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	want := State{Process: process.Process{PID: 7, Start: 8, Boot: "b"}, Lower: "/x", On: true}
	if err := errors.Join(writeRecord(root, want), root.Close()); err != nil {
		t.Fatal(err)
	}
	if got, err := Record(dir); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestBoundingSet(t *testing.T) {
	set := "," + BoundingSet() + ","
	for _, forbidden := range []string{"sys_time", "sys_module", "sys_rawio", "mac_admin", "mac_override", "syslog", "wake_alarm", "mknod"} {
		if strings.Contains(set, "+"+forbidden+",") {
			t.Errorf("%s is allowed", forbidden)
		}
	}
	if !strings.HasPrefix(set, ",-all,+") || !strings.Contains(set, "+net_admin,") {
		t.Errorf("bounding set = %q, want it to begin with -all and include net_admin", set)
	}
}

func TestOnlyTheFirstBootIsRecordedAsOff(t *testing.T) {
	k := &keeper{spec: Spec{Lower: "/x", Seed: map[string][]byte{"user-data": nil}}, self: process.Process{PID: 6}}
	init := process.Process{PID: 7}
	if got := k.state(init); got != (State{Process: init}) {
		t.Errorf("first boot: state = %+v, want only the init process", got)
	}
	k.spec.Seed = nil
	if got := k.state(init); got != (State{Process: init, Keeper: k.self, Lower: "/x", On: true}) {
		t.Errorf("later boot: state = %+v, want a complete record with On set", got)
	}
}
