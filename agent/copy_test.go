package agent

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// While a disk is copied, the receiving machine skips all commands and the files on that disk. The sending machine skips nothing.
func TestOnlyTheReplacementLeavesCopiedPathsAlone(t *testing.T) {
	whole := &agentv1.PoolComponent{
		Files:    []*agentv1.File{{Path: "/srv/db"}, {Path: "/srv/db/conf"}, {Path: "/srv/dbx"}},
		Commands: []*agentv1.Command{{Name: "seed"}},
	}
	for receives, want := range map[bool]*agentv1.PoolComponent{false: proto.CloneOf(whole), true: {Files: []*agentv1.File{{Path: "/srv/dbx"}}}} {
		s := &desired.State{Pool: whole, Machine: &agentv1.MachineComponent{Copy: &agentv1.Copy{Paths: []string{"/srv/db"}, Receives: receives}}}
		if got := withoutWritesToCopiedDisks(s).Pool; !proto.Equal(got, want) {
			t.Errorf("receives=%t: got %v, want %v", receives, got, want)
		}
	}
}
