//go:build machine

package clients

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/seal"
)

// checkBadAgents checks that the server refuses to let agents join with invalid tokens, and that an agent's certificate gives no access
// to the API or the servers' own port. It returns the tokens that it sent, so that the caller can search the log for them.
func checkBadAgents(t *testing.T, d *harness.Cluster) (secrets []string) {
	authority := openClusterCA(t, d)
	var machineID string
	d.Eventually("the pool has its machine", 10*time.Second, func() error {
		for _, m := range d.Machines("lone") {
			machineID = m.Metadata.Name
			return nil
		}
		return errors.New("none")
	})
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := pki.NewCSR(key)
	if err != nil {
		t.Fatal(err)
	}
	token := func(machine string, attempt uint32) string {
		token, err := authority.MachineToken(machine, attempt)
		if err != nil {
			t.Fatal(err)
		}
		secrets = append(secrets, token)
		return token
	}
	random := make([]byte, 32)
	_, _ = rand.Read(random)
	foreignToken := base64.RawURLEncoding.EncodeToString(random)
	secrets = append(secrets, foreignToken)
	const unknownMachine = "m-aaaaaaaaaaaaaaaa"
	client := agentv1.NewAgentServiceClient(d.Dial(d.AgentAddress(1), nil))
	// Each case is named after the token that the agent presents. A token is derived from a machine's ID and its launch attempt. One
	// that does not match the request is unauthenticated. One that matches is still denied unless that launch is in progress.
	for _, tt := range []struct {
		name, machine, token string
		attempt              uint32
		kind                 errs.Kind
	}{
		{"of another cluster", machineID, foreignToken, 1, errs.Unauthenticated},
		{"of another machine", machineID, token(unknownMachine, 1), 1, errs.Unauthenticated},
		{"of another attempt", machineID, token(machineID, 2), 1, errs.Unauthenticated},
		{"none", machineID, "", 1, errs.Unauthenticated},
		{"of an unknown machine", unknownMachine, token(unknownMachine, 1), 1, errs.Denied},
		{"of a later attempt", machineID, token(machineID, 2), 2, errs.Denied},
		{"before the launch", machineID, token(machineID, 0), 0, errs.Denied},
	} {
		t.Run(tt.name, func(t *testing.T) {
			logged := len(d.FullLog())
			_, err := client.Join(t.Context(), &agentv1.JoinRequest{MachineId: tt.machine, Token: tt.token, Attempt: tt.attempt, Csr: csr})
			if err = errs.FromRPC(err); !errs.Is(err, tt.kind) || !strings.Contains(err.Error(), tt.machine) {
				t.Errorf("kind %q, want %q: %v", errs.KindOf(err), tt.kind, err)
			}
			log := d.FullLog()[logged:]
			if !strings.Contains(log, "agent refused") || !strings.Contains(log, tt.machine) || !strings.Contains(log, "kind="+string(tt.kind)) {
				t.Errorf("the log does not name who was refused: %s", log)
			}
		})
	}
	// Issue a valid agent certificate, and present it where agents are not allowed.
	chain, err := authority.Issue(pki.ID{Cluster: d.ClusterID(), Kind: pki.Agent, Name: machineID}, key.Public(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := pki.TLSCertificate(chain, key)
	if err != nil {
		t.Fatal(err)
	}
	_, err = provisionrv1.NewPoolServiceClient(d.Dial(d.APIAddress(1), certificate)).ListPools(t.Context(), &provisionrv1.ListPoolsRequest{})
	expectRefused(t, "an agent calls the API", errs.FromRPC(err), errs.Denied)
	status, body := callREST(t, d, http.MethodGet, "/v1/pools", "", certificate, "")
	expectRefusedREST(t, status, body, http.StatusForbidden, errs.Denied)
	if err := handshake(d.MemberAddress(1), d.TLSConfig(certificate, "h2")); err == nil {
		t.Error("the members' port accepts an agent's certificate")
	}
	// The cluster's CA signed the certificate, but the machine never joined with this key.
	session, err := agentv1.NewAgentServiceClient(d.Dial(d.AgentAddress(1), certificate)).Session(t.Context())
	if err == nil {
		_ = session.Send(&agentv1.AgentMessage{Kind: &agentv1.AgentMessage_Hello{Hello: &agentv1.Hello{}}})
		_, err = session.Recv()
	}
	if !errs.Is(errs.FromRPC(err), errs.Denied) {
		t.Errorf("a session with a key that is not the machine's: got %v, want it denied", err)
	}
	return secrets
}

// openClusterCA opens the cluster's certificate authority from a snapshot of the state and the server's sealing key.
func openClusterCA(t *testing.T, d *harness.Cluster) *ca.CA {
	t.Helper()
	path := filepath.Join(d.Dir, "state")
	d.CLI("cluster", "snapshot", "save", path)
	store := state.New()
	if err := store.Restore(bytes.NewReader(harness.ReadFile(t, path))); err != nil {
		t.Fatal(err)
	}
	key, err := seal.OpenMemberKey(filepath.Join(d.DataDir(), "s1", "identity", "sealing.key"))
	if err != nil {
		t.Fatal(err)
	}
	authority, err := ca.New(ca.Config{State: func() ca.Records { return store.Read() }, Member: "s1", Key: key})
	if err != nil {
		t.Fatal(err)
	}
	return authority
}
