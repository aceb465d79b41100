package server

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"
)

// After a CA rotation, the old CA stays trusted until a server that was down has returned. Then all servers switch to the new CA, and
// still accept each other, even after a restart from an older snapshot.
func TestRotationLocksNobodyOut(t *testing.T) {
	c := newTestCluster(t)
	a, b, away := c.join("a"), c.join("b"), c.join("c")
	// Save and restore a snapshot, so that every server has a snapshot on disk that contains only the old CA.
	var snapshot bytes.Buffer
	if err := errors.Join(a.node.SaveSnapshot(&snapshot), a.node.RestoreSnapshot(t.Context(), &snapshot)); err != nil {
		t.Fatal(err)
	}
	// Rotate the CA while server c is down.
	away.stop()
	commands, err := a.ca.Rotate(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range commands {
		if err := a.member.Commit(t.Context(), command); err != nil {
			t.Fatal(err)
		}
	}
	c.start(away.config)
	c.eventually("the first authority is retired", func() error {
		for name, m := range c.members {
			cert, err := m.member.Certificate()
			if err != nil {
				return err
			}
			if roots := m.ca.Roots(); len(roots) != 1 || cert.Leaf.CheckSignatureFrom(roots[0]) != nil {
				return fmt.Errorf("%s trusts %d authorities, and has a certificate of %s", name, len(roots), cert.Leaf.Issuer)
			}
		}
		return nil
	})
	// Server b restarts from the old snapshot, and must still be able to rejoin. start fails the test if it cannot.
	b.stop()
	c.start(b.config)
}
