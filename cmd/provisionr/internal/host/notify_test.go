package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/errs"
)

// A server's notification targets are the union of --notify, the environment variable and --notify-file. In the file, comments and
// blank lines are ignored.
func TestTargetsFromFlagsEnvironmentAndFiles(t *testing.T) {
	t.Setenv(notifyVariable, "https://b.test https://c.test")
	f := &serverFlags{notify: []string{"mailto:a@a.test"}, notifyFiles: []string{filepath.Join(t.TempDir(), "targets")}}
	if _, err := f.config(render.Streams{}); err == nil {
		t.Error("a missing file was accepted")
	}
	if err := os.WriteFile(f.notifyFiles[0], []byte("# Chat\n\nhttps://d.test\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if c, err := f.config(render.Streams{}); err != nil || strings.Join(c.Notify, " ") != "mailto:a@a.test https://b.test https://c.test https://d.test" {
		t.Errorf("got %q, %v; want the targets a, b, c and d in order", c.Notify, err)
	}
}

// Safeguard: A webhook's URL is refused on the command line, where every user of the host could read it.
func TestWebhookOnTheCommandLineIsRefused(t *testing.T) {
	for _, target := range []string{"https://a.test/KEY", "HTTP://a.test/KEY", "mattermost+https://a.test/KEY"} {
		_, err := (&serverFlags{notify: []string{target}}).config(render.Streams{})
		if !strings.Contains(errs.HintOf(err), "--notify-file") || strings.Contains(err.Error(), "KEY") {
			t.Errorf("%s: got %v, want a refusal that names --notify-file and not the URL", target, err)
		}
	}
}
