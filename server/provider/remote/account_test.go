package remote_test

import (
	"context"
	"testing"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// fakeChecker is a provider with the account "lab". Its Check returns one finding, which echoes the requested pool and machine type.
type fakeChecker struct{ provider.Provider }

func (fakeChecker) Account(context.Context) (string, error) { return "lab", nil }

func (fakeChecker) Check(_ context.Context, w *provisionrv1.Wish, c *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var found provider.Findings
	found.Missing(provider.Quota, w.GetPool(), c.GetType(), "")
	return found
}

// TestAccountAndCheck calls the optional methods Account and Check through a client. The owner is the server that runs the provider.
func TestAccountAndCheck(t *testing.T) {
	ownerWith := func(p provider.Provider) *owner {
		o := newOwner(t)
		o.registry.Set("local", p)
		return o
	}
	incomplete := &owner{}
	incomplete.serve(t, memberv1.UnimplementedProviderServiceServer{})
	const missing, unknown = provisionrv1.ProviderFinding_OUTCOME_MISSING, provisionrv1.ProviderFinding_OUTCOME_UNKNOWN
	for name, test := range map[string]struct {
		owner       *owner
		wantAccount string
		wantErr     provider.ErrorKind
		wantOutcome provisionrv1.ProviderFinding_Outcome
	}{
		"has both":       {ownerWith(fakeChecker{}), "lab", "", missing},
		"has neither":    {ownerWith(failingProvider{}), "", "", 0},
		"does not run":   {ownerWith(nil), "", provider.Unknown, unknown},
		"lacks the RPCs": {incomplete, "", provider.Unknown, unknown},
	} {
		p, err := test.owner.leaderDirectory(t, &provider.Registry{}).Provider("local")
		if err != nil {
			t.Fatal(err)
		}
		if account, err := provider.AccountOf(t.Context(), p); account != test.wantAccount || provider.KindOf(err) != test.wantErr {
			t.Errorf("%s: got account %q, %v, want %q, %q", name, account, err, test.wantAccount, test.wantErr)
		}
		var got *provisionrv1.ProviderFinding
		for _, f := range p.(provider.Checker).Check(t.Context(), &provisionrv1.Wish{Pool: "web"}, &provisionrv1.Choice{Type: "small"}) {
			got = f
		}
		argumentsLost := test.wantOutcome == missing && got.GetSubject()+" "+got.GetDetail() != "web small"
		if got.GetOutcome() != test.wantOutcome || argumentsLost {
			t.Errorf("%s: got finding %v, want %s", name, got, test.wantOutcome)
		}
	}
}
