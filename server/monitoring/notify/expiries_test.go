package notify

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/support/expirytest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// withExpiries returns a state without events, in which two machines warn about the same two files, and a provider's CA expires.
func withExpiries(t *testing.T, ca string) *state.Store {
	store := state.New()
	tx := store.Begin()
	tx.Put(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web"}})
	for _, name := range []string{"web-1", "web-2"} {
		tx.Put(&provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: name}, Spec: &provisionrv1.MachineSpec{Pool: "web", Slot: name},
			Status: &provisionrv1.MachineStatus{Warnings: []*provisionrv1.Failure{
				{Kind: provisionrv1.FailureKind_FAILURE_KIND_DISK, Subject: "/data"},
				{Kind: provisionrv1.FailureKind_FAILURE_KIND_EXPIRY, Subject: "a", Cause: "ends", Next: "renew", Evidence: []string{"b: ends; renew"}},
			}},
		})
	}
	tx.Put(&provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: "cloud"}, Spec: &provisionrv1.ProviderSpec{
		Type: &provisionrv1.ProviderSpec_Aws{Aws: &provisionrv1.AwsProvider{Ec2: &provisionrv1.Endpoint{Ca: ca}}},
	}})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	return store
}

// Each expiring item is announced once, although two machines report it, the leader changes, and the events are eventually dropped.
func TestEachRenewalIsAnnouncedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The CA certificate was issued 900 days ago and expires in 20.
		ca, to := expirytest.Certificate(t, "CA", "CA", -900, 20), &inbox{}
		w := &Warner{Sender: newSender(withExpiries(t, ca)), Targets: []Target{to}}
		w.announceRenewals(t.Context(), nil)
		time.Sleep(2 * warningRepeat)
		announced := w.announceRenewals(t.Context(), nil) // A new leader has only the events.
		w.Sender = newSender(withExpiries(t, ca))
		w.announceRenewals(t.Context(), announced) // The events have been dropped.
		want := []string{
			"provisionr: pool web: a: ends; renew\n",
			"provisionr: pool web: b: ends; renew\n",
			"provisionr: provider cloud: spec.aws.ec2.ca: the certificate expires on 2000-01-21 at 00:00 UTC; add its successor and apply the provider\n",
		}
		if diff := cmp.Diff(want, to.texts); diff != "" {
			t.Errorf("notices (-want +got):\n%s", diff)
		}
	})
}
