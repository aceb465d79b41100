package driver

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// fourInstances notes which of its instances were acted on.
type fourInstances struct {
	InstanceAPI[string]
	failure error
	touched string
}

func (f *fourInstances) FindInstances(context.Context, string, string) ([]Instance[string], error) {
	return []Instance[string]{
		{ID: "e", Raw: "e", Ending: true}, {ID: "u", Raw: "u", Unconfirmed: true}, {ID: "a", Raw: "a"}, {ID: "b", Raw: "b"},
	}, f.failure
}

func (f *fourInstances) DeleteInstance(ctx context.Context, id string, _ bool) error {
	return f.RestartInstance(ctx, id)
}

func (*fourInstances) DeleteLeftovers(context.Context, string) error { return nil }

func (f *fourInstances) RestartInstance(_ context.Context, id string) error {
	f.touched += id
	return nil
}

func TestWhichInstancesACallTouches(t *testing.T) {
	type calls = Instances[string]
	for name, c := range map[string]struct {
		call              func(calls, context.Context, string, string) error
		machine, id, want string
		kind              provider.ErrorKind
	}{
		"terminate":               {calls.Terminate, "m", "a", "uab", ""},
		"prune":                   {calls.Prune, "m", "b", "a", ""},
		"keep one that ends":      {calls.Prune, "m", "e", "", provider.Unknown},
		"keep an unconfirmed one": {calls.Prune, "m", "u", "", provider.Unknown},
		"prune no machine":        {calls.Prune, "", "a", "", provider.Invalid},
		"restart the named one":   {calls.Restart, "m", "b", "b", ""},
		"restart a live one":      {calls.Restart, "m", "", "a", ""},
		"restart one that ends":   {calls.Restart, "m", "e", "", provider.NotFound},
	} {
		cloud := &fourInstances{}
		if err := c.call(NewInstances(Opened(cloud)), t.Context(), c.machine, c.id); provider.KindOf(err) != c.kind || cloud.touched != c.want {
			t.Errorf("%s: got %q, %v, want %q, %q", name, cloud.touched, err, c.want, c.kind)
		}
	}
}

func TestFailedSearchIsNoAbsence(t *testing.T) {
	cloud := &fourInstances{failure: provider.Errorf(provider.NotFound, "404 from a proxy")}
	if err := NewInstances(Opened(cloud)).Terminate(t.Context(), "m", ""); provider.KindOf(err) != provider.Unknown || cloud.touched != "" {
		t.Errorf("got %q, %v, want an unknown outcome", cloud.touched, err)
	}
}

func TestSearchInProgressBringsNoLeftoverBack(t *testing.T) {
	var s Sweep
	left, err := s.Leftovers(func() ([]provider.Instance, time.Duration, error) {
		s.Forget("deleted")
		return []provider.Instance{{MachineID: "deleted"}, {MachineID: "other"}}, time.Hour, nil
	})
	if err != nil || len(left) != 1 || left[0].MachineID != "other" {
		t.Errorf("got %v, %v, want only the other", left, err)
	}
}
