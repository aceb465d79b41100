package link_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/support/agenttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestCallsNeedASession(t *testing.T) {
	s := agenttest.New(t, nil)
	r, stop := startLink(t, newMachine(t, s))
	awaitSession(t, s)
	stop()
	if r.link.Linked() {
		t.Error("linked without a session")
	}
	if _, err := r.link.Secrets(t.Context(), nil); !errs.Is(err, errs.Unavailable) {
		t.Errorf("secrets: error = %v, want Unavailable", err)
	}
	if _, _, err := r.link.CertifyHost(t.Context(), nil); !errs.Is(err, errs.Unavailable) {
		t.Errorf("certificates: error = %v, want Unavailable", err)
	}
	if _, err := r.link.Fetch(t.Context(), &agentv1.FetchRequest{}); !errs.Is(err, errs.Unavailable) {
		t.Errorf("programs: error = %v, want Unavailable", err)
	}
}

// awaitAgentReady waits until the agent's side of a session has begun too. It sends a reboot request, which the test's handler only
// answers.
func awaitAgentReady(t *testing.T, r *testLink, in *agenttest.Session) {
	t.Helper()
	in.Ask(t, &agentv1.Ask{Id: "0", Kind: &agentv1.Ask_Reboot{Reboot: &agentv1.Reboot{}}})
	receive(t, r.answered)
}

func TestCalls(t *testing.T) {
	s := agenttest.New(t, nil)
	content := bytes.Repeat([]byte("x"), 100_000)
	s.Values, s.Programs = map[string][]byte{"db": []byte("secret")}, map[[sha256.Size]byte][]byte{sha256.Sum256(content): content}
	r, _ := startLink(t, newMachine(t, s))
	awaitAgentReady(t, r, awaitSession(t, s))
	values, err := r.link.Secrets(t.Context(), []*agentv1.SecretRef{{Name: "db", Revision: 1}})
	if err != nil || len(values) != 1 || string(values[0]) != "secret" {
		t.Errorf("secrets = %q, %v; want the one value", values, err)
	}
	if _, err := r.link.Secrets(t.Context(), []*agentv1.SecretRef{{Name: "other"}}); !errs.Is(err, errs.Denied) {
		t.Errorf("unknown secret: %v, want Denied", err)
	}
	certs, renew, err := r.link.CertifyHost(t.Context(), []string{"a", "b"})
	if diff := cmp.Diff([]string{"certified a", "certified b"}, certs); err != nil || diff != "" || time.Until(renew) < time.Hour {
		t.Errorf("CertifyHost: error %v, renewal at %s, diff %s; want two certificates and a renewal after an hour or more", err, renew, diff)
	}
	sum := sha256.Sum256(content)
	next, err := r.link.Fetch(t.Context(), &agentv1.FetchRequest{Sha256: sum[:], Offset: 10})
	if err != nil {
		t.Fatal(err)
	}
	got := 0
	for {
		m, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		got += len(m.Data)
	}
	if got != len(content)-10 {
		t.Errorf("fetched %d bytes, want %d", got, len(content)-10)
	}
}

// Confirm opens a new connection: it works alongside the session, and fails when no server accepts connections.
func TestConfirmIsAFreshConnection(t *testing.T) {
	s := agenttest.New(t, nil)
	s.Reach = func(port uint32) *agentv1.Reach { return &agentv1.Reach{Observer: "s1", Greeting: fmt.Sprint(port)} }
	r, _ := startLink(t, newMachine(t, s))
	awaitAgentReady(t, r, awaitSession(t, s))
	reached, err := r.link.Confirm(t.Context(), []uint32{22, 7446})
	if err != nil || len(reached) != 2 || reached[1].Port != 7446 || reached[1].Greeting != "7446" {
		t.Errorf("Confirm = %v, %v; want both ports reached", reached, err)
	}
	s.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if _, err := r.link.Confirm(ctx, nil); !errs.Is(err, errs.Unavailable) && !strings.Contains(fmt.Sprint(err), "refused") {
		t.Errorf("Confirm without a server = %v, want a connection error", err)
	}
}

// Confirm also makes a call on the session's connection, so that a newly enabled firewall starts tracking it.
func TestConfirmShowsTheSessionToANewFirewall(t *testing.T) {
	s, called := agenttest.New(t, nil), make(chan bool, 1)
	s.OnSecrets = func() { called <- true }
	r, _ := startLink(t, newMachine(t, s))
	awaitAgentReady(t, r, awaitSession(t, s))
	if _, err := r.link.Confirm(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	receive(t, called)
}

// The link passes a server's requests to its handler, testLink.ask. That answers a reboot with "asked" and the reason, and blocks other
// requests until r.hang is closed.
func TestAsks(t *testing.T) {
	s := agenttest.New(t, nil)
	r, _ := startLink(t, newMachine(t, s))
	in := awaitSession(t, s)
	a := in.Ask(t, &agentv1.Ask{Id: "1", Kind: &agentv1.Ask_Reboot{Reboot: &agentv1.Reboot{Reason: "why"}}})
	if a.Error != "asked why" {
		t.Errorf("answer = %v, want the handler's", a)
	}
	receive(t, r.answered)
	// At most 64 requests run at once. The 65th is rejected.
	for n := range 65 {
		in.Give(t, &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Ask{Ask: &agentv1.Ask{Id: fmt.Sprint("hang", n)}}})
	}
	if a := in.Next(t).GetAnswer(); !strings.Contains(a.GetError(), "more than 64") {
		t.Errorf("answer = %v, want a rejection", a)
	}
	close(r.hang)
	for range 64 {
		if a := in.Next(t).GetAnswer(); a.GetError() != "hung" {
			t.Errorf("answer = %v, want the handler's", a)
		}
	}
}
