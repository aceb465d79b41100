//go:build machine

package backup

//test:run long

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// servers gives the same answer to every question about other passwords.
type servers struct {
	*agentv1.OtherPasswordsResponse
}

func (s servers) OtherPasswords(context.Context, *agentv1.OtherPasswordsRequest) (*agentv1.OtherPasswordsResponse, error) {
	return s.OtherPasswordsResponse, nil
}

// changePassword gives the machine another password, as `secret set` or an undo does.
func (r *testMachine) changePassword(from, to string) servers {
	s := servers{&agentv1.OtherPasswordsResponse{Passwords: [][]byte{[]byte(from + "\n")}}}
	r.State.Secrets, r.State.Passwords = password(to), s
	return s
}

// tendNow is Tend without the pause since the last question.
func (r *testMachine) tendNow() {
	k := r.loadKeys()
	k.Next = time.Unix(1, 0)
	r.must(conffile.SaveJSON(r.Host, keysPath, k))
	r.must(r.Tend(r.t.Context()))
}

// wantPasswords checks which of the passwords "right" and "new" open the repository.
func (r *testMachine) wantPasswords(want string) {
	r.t.Helper()
	r.wantOutput("echo $(for p in right new; do RESTIC_PASSWORD=$p restic -r repo --no-cache cat config >/dev/null 2>&1 && echo $p; done)", want)
}

// Safeguard: A repository's old key goes only after the new one works and no machine needs the old one.
func TestPasswordChangesAndIsUndone(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("save")
	s := r.changePassword("right", "new")
	if left := r.boot(); left != "" {
		t.Errorf("remaining difference = %q, want none", left)
	}
	r.tendNow()
	r.wantPasswords("right new")
	s.Unused = true
	r.tendNow()
	r.wantPasswords("new")
	r.changePassword("new", "right")
	r.boot()
	r.wantPasswords("right new")
}

func TestPasswordIsNotProvenWithoutAKey(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("save")
	r.changePassword("forgotten", "new").Unused = true
	if left := r.boot(); !strings.Contains(left, "new password") {
		t.Errorf("remaining difference = %q, want the password", left)
	}
	r.tendNow()
	r.wantPasswords("right")
}

func TestNewMachineRestoresWithAPasswordThatHasNoKeyYet(t *testing.T) {
	r := newTestMachine(t)
	r.becomeSuccessor(&agentv1.Restore{Snapshot: r.saveAs("saved")})
	r.changePassword("right", "new")
	r.boot()
	r.wantOutput("cat data/f", "saved")
}

// Safeguard: A key that others may need, or that cannot be deleted, stays in the repository.
func TestOldKeyStaysInAnAppendOnlyOrSharedRepository(t *testing.T) {
	r := newTestMachine(t)
	r.mustDo("save")
	r.sh("RESTIC_PASSWORD=right restic -r repo --no-cache backup --host web-1 --tag pool=web data")
	r.changePassword("right", "new").Unused = true
	for _, why := range []string{"web-1 backs up to it too", "it is append-only"} {
		if r.tendNow(); !strings.Contains(strings.Join(r.Report().Notes, ""), why) {
			t.Errorf("report = %v, want the note %q", r.Report(), why)
		}
		r.Keep = nil
	}
	r.wantPasswords("right new")
}
