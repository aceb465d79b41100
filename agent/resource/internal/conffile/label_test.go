package conffile_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// With SELinux, restorecon runs on every new file, link and directory outside the agent's state directory.
func TestFilesGetTheirLabels(t *testing.T) {
	h, commands, _ := hosttest.New(t)
	commands.Answer("restorecon", "")
	apply := func() {
		t.Helper()
		for _, name := range []string{"/etc/new/file", conffile.StateDir + "/note"} {
			if err := conffile.Apply(&h, &conffile.File{Path: name}); err != nil {
				t.Fatal(err)
			}
		}
		if err := conffile.ApplyLink(&h, "/etc/link", "new", nil); err != nil {
			t.Fatal(err)
		}
		if err := conffile.ApplyDir(&h, &conffile.File{Path: "/etc/dir"}); err != nil {
			t.Fatal(err)
		}
	}
	apply()
	if got := commands.Lines(); len(got) > 0 {
		t.Errorf("without SELinux: ran %q, want no commands", got)
	}
	hosttest.Write(t, h, "/sys/fs/selinux/enforce", "1")
	if err := conffile.Apply(&h, &conffile.File{Path: "/srv/a/b"}); err != nil {
		t.Fatal(err)
	}
	apply()
	want := []string{"restorecon /srv", "restorecon /srv/a", "restorecon /srv/a/b", "restorecon /etc/new/file", "restorecon /etc/link", "restorecon /etc/dir"}
	if got := commands.Lines(); !slices.Equal(got, want) {
		t.Errorf("with SELinux: ran %q, want %q", got, want)
	}
}

func TestOriginalComesBackLabelledAfterARollback(t *testing.T) {
	const name, label = "/etc/app.conf", "system_u:object_r:etc_t:s0"
	h, commands, _ := hosttest.New(t)
	hosttest.Write(t, h, "/sys/fs/selinux/enforce", "1")
	hosttest.Write(t, h, name, "original")
	hosttest.SetLabel(t, h.Root+name, label)
	commands.On("restorecon", func(hosttest.Call) (host.Result, error) {
		hosttest.SetLabel(t, h.Root+name, label)
		return host.Result{}, nil
	})
	err := conffile.Apply(&h, &conffile.File{Path: name, Content: []byte("managed"), Keep: true})
	snapshot, _ := conffile.TakeSnapshot(&h, name)
	if err := errors.Join(err, snapshot.Restore(&h), conffile.GiveBack(&h, name)); err != nil {
		t.Fatal(err)
	}
	if got := hosttest.Label(h.Root + name); got != label {
		t.Errorf("the original has the label %q, want %q", got, label)
	}
}
