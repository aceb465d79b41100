package cluster

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// The SSH certificate authority is created even if the first commit fails, and the failure is logged.
func TestKeepSSH(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, log := newKeyCluster(t), &strings.Builder{}
		a := &authorities{store: k.store, ca: k.cas["a"], log: slog.New(slog.NewTextHandler(log, nil))}
		a.commit = func(_ context.Context, c *raftlogv1.Command) error {
			if !strings.Contains(log.String(), "the disk is full") {
				return errors.New("the disk is full") // Commits fail until this error has been logged.
			}
			k.commit(c)
			return nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := a.maintainSSH(ctx); err != nil {
			t.Error(err)
		}
		if lines := a.ca.SSHAuthorities(); len(lines) != 1 || !strings.HasPrefix(lines[0], "ssh-ed25519 ") {
			t.Errorf("authorities: %q; log: %s, want one Ed25519 key", lines, log)
		}
	})
}
