package download

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// release returns the download of an archive with the files, each written as NAME=CONTENT.
func release(t *testing.T, h *host.Host, files ...string) *download {
	var members []member
	for _, f := range files {
		name, content, _ := strings.Cut(f, "=")
		members = append(members, member{name: "app/" + name, content: content})
	}
	return archiveInPool(t, h, &agentv1.PoolComponent{}, members...)
}

// contents returns the files below the directories that match a pattern, as NAME=CONTENT.
func contents(t *testing.T, h host.Host, pattern string) (files []string) {
	t.Helper()
	dirs, _ := filepath.Glob(filepath.Join(h.Root, pattern))
	for _, dir := range dirs {
		if err := filepath.WalkDir(dir, func(name string, e os.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			content, err := os.ReadFile(name)
			files = append(files, strings.TrimPrefix(name, dir+"/")+"="+string(content))
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

func wantTree(t *testing.T, h host.Host, want ...string) {
	t.Helper()
	if got := contents(t, h, "opt/app"); !slices.Equal(got, want) {
		t.Errorf("in the tree: got %q, want %q", got, want)
	}
}

// wantAside checks the files that the agent moved to /opt/app.added-* instead of overwriting them.
func wantAside(t *testing.T, h host.Host, want ...string) {
	t.Helper()
	if got := contents(t, h, "opt/app.added-*"); !slices.Equal(got, want) {
		t.Errorf("set aside: got %q, want %q", got, want)
	}
}

// rememberInodes returns a function that checks that the paths still have their inodes.
func rememberInodes(t *testing.T, h host.Host, names ...string) (check func()) {
	stat := func() (infos []os.FileInfo) {
		for _, name := range names {
			info, err := os.Lstat(filepath.Join(h.Root, "opt/app", name))
			if err != nil {
				t.Fatal(err)
			}
			infos = append(infos, info)
		}
		return infos
	}
	before := stat()
	return func() {
		if !slices.EqualFunc(before, stat(), os.SameFile) {
			t.Errorf("one of %q has another inode", names)
		}
	}
}

func TestAddedFilesAreNotDrift(t *testing.T) {
	h, _, _ := hosttest.New(t)
	d := release(t, &h, "bin/run=1")
	mustConverge(t, d)
	hosttest.Write(t, h, "/opt/app/data/db", "rows")
	hosttest.Write(t, h, "/opt/app/bin/log", "lines")
	if diff, err := d.Check(t.Context()); err != nil || !diff.Empty() {
		t.Errorf("got %q, %v, want no difference", diff.Diff, err)
	}
}

func TestRepairTouchesOnlyWhatDiffers(t *testing.T) {
	h, _, _ := hosttest.New(t)
	d := release(t, &h, "bin/run=1", "conf=default", "lib/a=a")
	mustConverge(t, d)
	hosttest.Write(t, h, "/opt/app/data/db", "rows")
	hosttest.Write(t, h, "/opt/app/conf", "rewritten")
	if err := os.RemoveAll(filepath.Join(h.Root, "opt/app/lib")); err != nil {
		t.Fatal(err)
	}
	defer rememberInodes(t, h, ".", "bin/run", "data", "data/db")()
	mustConverge(t, d)
	wantTree(t, h, "bin/run=1", "conf=default", "data/db=rows", "lib/a=a")
	wantAside(t, h, "conf=rewritten")
}

// Safeguard: An added file at a path that an archive needs is moved aside, not overwritten.
func TestNewVersionMovesOnlyWhatIsInItsWay(t *testing.T) {
	h, _, _ := hosttest.New(t)
	mustConverge(t, release(t, &h, "bin/run=1", "old/a=a", "seed=empty", "was-dir/a=a", "was-file=a"))
	for _, name := range []string{"data/db", "seed", "taken", "was-dir/mine"} {
		hosttest.Write(t, h, "/opt/app/"+name, "written")
	}
	defer rememberInodes(t, h, ".", "data", "data/db", "seed")()
	// Version 2 needs the paths taken and was-dir, so what was written there is moved aside. It does not need data/db or seed, which
	// stay.
	mustConverge(t, release(t, &h, "bin/run=2", "data/schema=2", "taken=2", "was-dir=2", "was-file/a=2"))
	wantTree(t, h, "bin/run=2", "data/db=written", "data/schema=2", "seed=written", "taken=2", "was-dir=2", "was-file/a=2")
	wantAside(t, h, "taken=written", "was-dir/mine=written")
}

// Safeguard: A crash during the replacement of an archive loses no added file.
func TestInterruptedExchangeIsFinished(t *testing.T) {
	h, _, _ := hosttest.New(t)
	mustConverge(t, release(t, &h, "a=1", "b=1", "old=1"))
	// The agent died after it had moved a and new.
	for name, content := range map[string]string{"app/a": "2", "app/new": "2", ".app.ABCDEFGH.new/b": "2", "app/data": "rows"} {
		hosttest.Write(t, h, "/opt/"+name, content)
	}
	mustConverge(t, release(t, &h, "a=2", "b=2", "new=2"))
	wantTree(t, h, "a=2", "b=2", "data=rows", "new=2")
	if left, _ := os.ReadDir(filepath.Join(h.Root, "opt")); len(left) != 1 {
		t.Errorf("got %v, want only the tree", left)
	}
}

// Older agents swapped whole directories, and could leave the old one behind with data in it. Apply refuses until an operator has
// removed that directory.
func TestTreeLeftByAnEarlierAgentIsReported(t *testing.T) {
	h, _, _ := hosttest.New(t)
	d := release(t, &h, "a=1")
	mustConverge(t, d)
	d.cache.record.Exchange = &exchange{Aside: "app.added-ABCDEFGH"}
	hosttest.Write(t, h, "/opt/app.added-ABCDEFGH/data", "rows")
	if err := d.Apply(t.Context()); !errs.Is(err, errs.Conflict) {
		t.Fatalf("got %v, want a conflict", err)
	}
	if err := os.RemoveAll(filepath.Join(h.Root, "opt/app.added-ABCDEFGH")); err != nil {
		t.Fatal(err)
	}
	mustConverge(t, d)
}

func TestFileThatAServiceWritesIsNotRepaired(t *testing.T) {
	h, _, _ := hosttest.New(t)
	mustConverge(t, release(t, &h, "db=seed"))
	hosttest.Write(t, h, "/opt/app/db", "rows")
	// Fake a process of app.service that has db open. The agent must remember this writer after the process is gone.
	hosttest.Write(t, h, "/proc/7/cgroup", "0::/system.slice/app.service\n")
	if err := errors.Join(h.MkdirAll("/proc/7/fd", 0o755), os.Symlink("/opt/app/db", filepath.Join(h.Root, "proc/7/fd/3"))); err != nil {
		t.Fatal(err)
	}
	for _, service := range []string{"running", "stopped"} {
		err := release(t, &h, "db=seed").Apply(t.Context())
		if f, ok := errors.AsType[*converge.Failure](err); !ok || !strings.HasPrefix(f.Cause, "app.service writes to /opt/app/db") {
			t.Errorf("%s: got %v, want a failure that names the service and the file", service, err)
		}
		wantTree(t, h, "db=rows")
		if err := os.RemoveAll(filepath.Join(h.Root, "proc")); err != nil {
			t.Fatal(err)
		}
	}
	if err := h.Remove("/opt/app/db"); err != nil {
		t.Fatal(err)
	}
	mustConverge(t, release(t, &h, "db=seed"))
}

func TestRewrittenContentOutlivesItsDownload(t *testing.T) {
	h, _, _ := hosttest.New(t)
	mustConverge(t, release(t, &h, "db=seed"))
	s := newSite(t, map[string][]byte{"/a": []byte("seed")})
	single := newDownload(t, &h, &agentv1.Download{Path: "/srv/db", Urls: []string{s.URL + "/a"}, Sha256: sum([]byte("seed"))})
	for range 2 {
		mustConverge(t, single)
		hosttest.Write(t, h, "/srv/db", "many rows")
	}
	hosttest.Write(t, h, "/opt/app/db", "many rows")
	for _, r := range New(&desired.State{Pool: &agentv1.PoolComponent{}}, &h) {
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	wantTree(t, h, "db=many rows")
	if got, want := contents(t, h, "srv/db.added-*"), []string{"db=many rows", "db=many rows"}; !slices.Equal(got, want) {
		t.Errorf("after a repair and the removal: got %q, want %q", got, want)
	}
}
