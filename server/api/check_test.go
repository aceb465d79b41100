package api

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Check fakes an account with a quota of three machines.
func (c *fakeCloud) Check(_ context.Context, w *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var found provider.Findings
	found.Room("machines of type "+choice.GetType(), 0, 3, int64(w.GetCount()), "ask for more")
	return found
}

// providerProblems calls CheckProvider and returns the findings that are not OK, as "OUTCOME topic subject".
func (c *cluster) providerProblems(r *provisionrv1.CheckProviderRequest) (problems []string) {
	c.t.Helper()
	checked, err := provisionrv1.NewInfraServiceClient(c.dialAs(admin)).CheckProvider(c.t.Context(), r)
	c.must(err)
	for _, f := range checked.GetFindings() {
		if outcome := strings.TrimPrefix(f.GetOutcome().String(), "OUTCOME_"); outcome != "OK" {
			problems = append(problems, fmt.Sprint(outcome, " ", f.GetTopic(), " ", f.GetSubject()))
		}
	}
	return problems
}

func TestCheckProvider(t *testing.T) {
	// Every case has this finding, because the check cannot determine whether machines could reach the servers.
	const route = "UNKNOWN route to the servers"
	offer := &provisionrv1.Offer{Choices: []*provisionrv1.Choice{{Type: "small"}}}
	refused := provider.Errorf(provider.Unauthorized, "refused")
	for name, test := range map[string]struct {
		cloud fakeCloud
		pool  string
		want  []string
	}{
		"no problems": {cloud: fakeCloud{offer: offer}, want: []string{route}},
		"pool exceeds the quota": {
			cloud: fakeCloud{offer: offer}, pool: "web",
			want: []string{"MISSING quota machines of type small", route},
		},
		"check continues after listing is denied": {
			cloud: fakeCloud{listErr: refused, resolveErr: refused},
			want:  []string{"MISSING account instances", "MISSING offer debian 12", route},
		},
		"check stops if the provider is unreachable": {
			cloud: fakeCloud{listErr: provider.Errorf(provider.Unknown, "cut off"), networkErr: refused},
			want:  []string{"MISSING account instances", route},
		},
		"no such network": {cloud: fakeCloud{networkErr: refused}, want: []string{"MISSING network amazon", route}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.addCloud("amazon", &test.cloud)
			c.commit(poolAt("web", 5, "amazon"))
			if diff := cmp.Diff(test.want, c.providerProblems(&provisionrv1.CheckProviderRequest{Name: "amazon", Pool: test.pool})); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestCheckProviderRejectsPoolOrNetworkOfAnotherProvider(t *testing.T) {
	c := newCluster(t)
	c.addCloud("amazon", &fakeCloud{})
	c.commit(pool("web", 1))
	for _, r := range []*provisionrv1.CheckProviderRequest{{Name: "amazon", Pool: "web"}, {Name: "amazon", Network: "local"}} {
		_, err := provisionrv1.NewInfraServiceClient(c.dialAs(admin)).CheckProvider(t.Context(), r)
		if !errs.Is(errs.FromRPC(err), errs.Invalid) {
			t.Errorf("%v: got %v, want it refused", r, err)
		}
	}
}
