package file_test

import (
	"crypto/md5"
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const conf = "/etc/app.conf"

func wholeFile(path, content string) *agentv1.File {
	return &agentv1.File{Path: path, Source: &agentv1.File_Content{Content: []byte(content)}}
}

// withLine returns a manifest entry that manages one line of conf: it replaces the line that begins with "port ", or removes it if line
// is empty.
func withLine(line string) *agentv1.File {
	part := &agentv1.Part{Line: line, Match: "^port "}
	return &agentv1.File{Path: conf, Source: &agentv1.File_Parts{Parts: &agentv1.Parts{Parts: []*agentv1.Part{part}}}}
}

// convergeOnce checks, validates and applies each resource as the runner does. It returns the differences and the last error.
func convergeOnce(t *testing.T, h *host.Host, s *desired.State) (diffs string, last error) {
	t.Helper()
	for _, r := range file.New(s, h) {
		d, err := r.Check(t.Context())
		if diffs += d.Diff; err == nil && !d.Empty() {
			if err = d.Vet(t.Context()); err == nil {
				err = r.Apply(t.Context())
			}
		}
		if err != nil {
			last = err
		}
	}
	return diffs, last
}

// wantConverged converges the given files, and expects conf to contain want and a second run to find no difference.
func wantConverged(t *testing.T, h *host.Host, want string, files ...*agentv1.File) {
	t.Helper()
	_, err := convergeOnce(t, h, state(files...))
	again, _ := convergeOnce(t, h, state(files...))
	if got, _ := h.ReadFile(conf); string(got) != want || err != nil || again != "" {
		t.Fatalf("got %q, error %v and then the difference %q, want %q", got, err, again, want)
	}
}

// Safeguard: Removing a managed line or block keeps the other lines, and restores those that it replaced.
func TestOnlyOurPartsLeaveAFile(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, conf, "port 1\n")
	wantConverged(t, &h, "port 2\n", withLine("port 2"))
	// Somebody else adds a line. It survives a change of the managed line, and returns after the file was managed as a whole.
	hosttest.Write(t, h, conf, "theirs\nport 2\n")
	wantConverged(t, &h, "theirs\nport 3\n", withLine("port 3"))
	wantConverged(t, &h, "ours\n", wholeFile(conf, "ours\n"))
	wantConverged(t, &h, "theirs\nport 4\n", withLine("port 4"))
	// With no entry left in the manifest, the original port is restored.
	wantConverged(t, &h, "theirs\nport 1\n")
}

func TestPartsNeedTheirFile(t *testing.T) {
	h, _, _ := hosttest.New(t)
	if _, err := convergeOnce(t, &h, state(withLine("port 2"))); err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Errorf("got %v, want that the file does not exist", err)
	}
	// Removing a line from a missing file is not an error.
	wantConverged(t, &h, "", withLine(""))
}

func TestDiffOfPartsHidesAPrivateFile(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, conf, "")
	if err := h.WriteFile(conf, []byte("port hush\n"), host.Attributes{Mode: 0o640}); err != nil {
		t.Fatal(err)
	}
	if diff, err := convergeOnce(t, &h, state(withLine("port 2"))); err != nil || diff == "" || strings.Contains(diff, "hush") {
		t.Errorf("got %q, %v, want a difference without the old line", diff, err)
	}
}

// Safeguard: A file with ifMissing that a program has rewritten is neither overwritten nor removed.
func TestWhatAProgramWroteSurvivesIfMissing(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, conf, "shipped")
	hosttest.Write(t, h, "/var/lib/dpkg/status", fmt.Sprintf("Conffiles:\n %s %x\n", conf, md5.Sum([]byte("shipped"))))
	// IfMissing only provides initial content. It replaces a package's unmodified default, but nothing that was written later.
	seed := wholeFile(conf, "seed")
	seed.IfMissing = true
	wantConverged(t, &h, "seed", seed)
	wantConverged(t, &h, "ours", wholeFile(conf, "ours"))
	hosttest.Write(t, h, conf, "rewritten")
	wantConverged(t, &h, "rewritten", seed)
	wantConverged(t, &h, "rewritten")
}
