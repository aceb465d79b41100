package network

import (
	"log/slog"
	"os"
	"strings"
	"testing"
)

func TestRestoreReportsALockThatCannotBeTaken(t *testing.T) {
	var log strings.Builder
	m, err := Open(Config{Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	// A directory in place of the lock file makes locking fail.
	if err := os.Mkdir(m.lockPath(), 0o700); err != nil {
		t.Fatal(err)
	}
	m.networks["vms"] = Network{Name: "vms"}
	m.restore(t.Context())
	if !strings.Contains(log.String(), m.lockPath()) {
		t.Errorf("the log does not name the lock: %q", log.String())
	}
}
